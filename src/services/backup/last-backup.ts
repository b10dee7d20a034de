/**
 * Tracks the time of the cluster's last good backup, and any failure since, for the overview and the metrics.
 *
 * Only the client knows whether it has stored a backup, so it sends a confirmation to any member. Each member
 * keeps the time in a file, and exchanges it with the others. The time is not part of the replicated state,
 * so it works at every cluster version, and a restored cluster does not inherit it.
 */
import { isDeepStrictEqual } from "node:util";
import * as z from "zod";
import type { RaftNode } from "../../../cluster/node.ts";
import { type Disk, readWhole, writeAtomically } from "../../../common/disk.ts";
import { asError } from "../../../common/errors.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { Metrics } from "../../base/runtime/metrics.ts";
import { NodeQuery } from "../../replica/peers/node-query.ts";
import { peerLinks } from "../../replica/peers/peer-links.ts";
import type { OverviewSection } from "../overview/base/report.ts";
import { backupFailureProblem, backupProblems } from "../overview/health/storage.ts";
import type { MemberService } from "../service.ts";

export interface LastBackupOptions {
  readonly nodeId: string;
  readonly raft: Pick<RaftNode, "calls" | "peers">;
  readonly disk: Disk;
  readonly directory: string;
  readonly clock: Pick<Clock, "every">;
  /** Returns the date on which the cluster has agreed, so that one member's wrong clock has no effect. */
  readonly calendarMs: () => number;
  readonly logger: Logger;
}

const FILE = "last-backup.json";
const EXCHANGE_PERIOD_MS = 60_000;
/** A time further in the future than this came from a wrong clock, and would hide failing backups. */
const FUTURE_MS_MAX = 60_000;
/**
 * A failure this soon after another is taken for its consequence. When a member aborts a backup, for example,
 * the client then reports only a lost connection.
 */
const SAME_FAILURE_MS = 10_000;
/**
 * The contents of the file, and of both messages of an exchange. An `atMs` of 0 means that no backup is known.
 */
const shape = z.object({
  atMs: z.number(),
  failure: z.object({ atMs: z.number(), cause: z.string() }).optional(),
});
type Outcomes = z.infer<typeof shape>;

export class LastBackup implements MemberService {
  readonly #options: LastBackupOptions;
  readonly #query;
  #latest: Outcomes = { atMs: 0 };
  #stored = this.#latest;
  /** The last file operation. Each one waits for the previous one, and none rejects. */
  #fileAccess: Promise<void> = Promise.resolve();
  #cancel: Cancel | null = null;

  constructor(options: LastBackupOptions) {
    this.#options = options;
    this.#query = new NodeQuery(
      peerLinks(options),
      { name: "last-backup", question: shape, answer: shape },
      async (outcomes) => {
        await this.#merge(outcomes);
        return this.#outcomes;
      },
    );
  }

  async start(): Promise<void> {
    this.#cancel = this.#options.clock.every(EXCHANGE_PERIOD_MS, () => void this.#exchange(this.#outcomes));
    this.#fileAccess = this.#load();
    await this.#fileAccess;
    void this.#exchange(this.#outcomes);
  }

  stop(): Promise<void> {
    this.#cancel?.();
    this.#cancel = null;
    return this.#fileAccess;
  }

  /** Records on all reachable members that a backup has just been stored. */
  confirm(): Promise<void> {
    return this.#exchange({ atMs: Math.floor(this.#options.calendarMs()) });
  }

  /** Records on all reachable members that a backup has just failed. */
  async recordFailure(cause: string): Promise<void> {
    const { atMs, failure } = this.#outcomes;
    const nowMs = Math.max(atMs + 1, Math.floor(this.#options.calendarMs()));
    if (failure === undefined || nowMs - failure.atMs > SAME_FAILURE_MS)
      await this.#exchange({ atMs, failure: { atMs: nowMs, cause } });
  }

  metrics(metrics: Metrics): void {
    metrics.gauge(
      "backup_last_success_timestamp_seconds",
      "When the cluster's last good backup was completed, or 0 if none is known",
      () => this.#outcomes.atMs / 1_000,
    );
  }

  overview(): OverviewSection {
    const { atMs, failure } = this.#outcomes;
    const lastBackupAt = atMs || null;
    const nowMs = this.#options.calendarMs();
    const problems = [...backupProblems(lastBackupAt, nowMs)];
    if (failure !== undefined) problems.unshift(backupFailureProblem(failure.cause, nowMs - failure.atMs));
    return { problems, lastBackupAt };
  }

  get #outcomes(): Outcomes {
    return this.#newestOf([this.#latest]);
  }

  /** Returns the latest success in `all`, and the latest failure if it came afterwards. */
  #newestOf(all: readonly Outcomes[]): Outcomes {
    const atMs = Math.max(0, ...all.map((it) => it.atMs).filter((ms) => !this.#isInFuture(ms)));
    const [failure] = all
      .flatMap((it) => it.failure ?? [])
      .filter((it) => it.atMs > atMs && !this.#isInFuture(it.atMs))
      .sort((one, other) => other.atMs - one.atMs);
    return { atMs, ...(failure && { failure }) };
  }

  #isInFuture(atMs: number): boolean {
    return atMs > this.#options.calendarMs() + FUTURE_MS_MAX;
  }

  async #exchange(outcomes: Outcomes): Promise<void> {
    const { responses } = await this.#query.atAll(outcomes);
    for (const member of responses.values()) await this.#merge(member);
  }

  #merge(outcomes: Outcomes): Promise<void> {
    if (this.#cancel !== null)
      this.#fileAccess = this.#fileAccess.then(async () => {
        const newest = this.#newestOf([this.#latest, outcomes]);
        if (!isDeepStrictEqual(newest, this.#outcomes)) this.#latest = newest;
        if (this.#latest !== this.#stored) await this.#store();
      });
    return this.#fileAccess;
  }

  async #load(): Promise<void> {
    const { disk, directory } = this.#options;
    try {
      this.#stored = shape.parse(JSON.parse(String(await readWhole(disk, `${directory}/${FILE}`))));
      this.#latest = this.#stored;
    } catch {
      // A missing or damaged file means that this member knows of no backup.
    }
  }

  /** Writes the file. After a failure, as on a full disk, the next exchange tries again. */
  async #store(): Promise<void> {
    const { disk, directory, logger } = this.#options;
    try {
      await writeAtomically(disk, directory, FILE, Buffer.from(JSON.stringify(this.#latest)));
      this.#stored = this.#latest;
    } catch (error) {
      logger.warn({ reason: asError(error).message }, "the time of the last backup could not be saved");
    }
  }
}
