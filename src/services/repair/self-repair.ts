/**
 * Handles a member's corrupt files, whichever read detected them: reports them, transfers leadership away,
 * and replaces them. Messages are fetched from other members. A corrupt snapshot is retaken, and a corrupt
 * part of the log is dropped once a snapshot covers it.
 */

import { basename } from "node:path";
import { ClusterError } from "../../../cluster/base/errors.ts";
import type { SnapshotSource } from "../../../cluster/log/snapshot-store.ts";
import type { RaftNode } from "../../../cluster/node.ts";
import type { Pace } from "../../../common/disk.ts";
import { asError, unlessDamaged } from "../../../common/errors.ts";
import { RateLimitedLog } from "../../../common/rate-limited-log.ts";
import { JangadaError } from "../../base/errors.ts";
import { exponentialBackoffMs } from "../../base/runtime/backoff.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { Metrics } from "../../base/runtime/metrics.ts";
import type { Replica } from "../../replica/applying/replica.ts";
import { GROUP, NAMES } from "../../replica/directory/data-directory.ts";
import { EventIds } from "../../replica/reading/event-id.ts";
import type { Storage } from "../../replica/storage.ts";
import {
  type Hole,
  messagesDamaged,
  type RepairOutcome,
  type Repairs,
  type Shortfall,
} from "../../store/repairs.ts";
import type { OverviewProblem } from "../overview/base/report.ts";
import {
  DAMAGE_ADVICE,
  type DamageControl,
  type DamagedFileRow,
  type DamageReport,
  type DamageState,
  damageProblems,
} from "../overview/health/damage.ts";
import type { MemberService } from "../service.ts";
import { RepairPeers } from "./repair-peers.ts";
import { Scrubber, type ScrubLimits } from "./scrubber.ts";

export interface SelfRepairOptions {
  readonly nodeId: string;
  readonly raft: RaftNode;
  readonly replica: Replica;
  readonly storage: Storage;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly scrub: ScrubLimits;
}

/** The initial and maximum delays of the exponential backoff between repair attempts. */
const RETRY_MS_MIN = 250;
const RETRY_MS_MAX = 5_000;
/** How long a read that hits corruption waits for the first repair attempt, which usually succeeds. */
const READER_TIMEOUT_MS = 3_000;
const HOLES_NAMED_MAX = 100;
const GROUP_DIR = `${NAMES.groups}/${GROUP}`;
const MESSAGES_DIR = `${GROUP_DIR}/messages`;

const STATES: Readonly<Record<RepairOutcome["kind"], DamageState>> = {
  repaired: "repairing",
  busy: "repairing",
  unanswered: "unanswered",
  "no-room": "no-room",
  damaged: "no-copy",
  removed: "no-copy",
};

export class SelfRepair implements DamageControl, MemberService {
  readonly scrubber: Scrubber;
  /**
   * The number of corrupt files replaced since startup, either fully repaired or with some messages
   * abandoned.
   */
  readonly totals = { repaired: 0, given_up: 0 };
  readonly #options: SelfRepairOptions;
  readonly #peers: RepairPeers;
  readonly #warnings: RateLimitedLog;
  /** The outcome of the last repair attempt for each message file, keyed by file name. */
  readonly #attempts = new Map<string, RepairOutcome>();
  /** The last logged state of each corrupt file, keyed by path. */
  #logged = new Map<string, DamageState>();
  /**
   * The Raft snapshot that was found to be corrupt, or `undefined` if none was. It is `null` if the snapshot
   * could not even be opened at startup, so that there is no object to refer to.
   */
  #damagedSnapshot: SnapshotSource | null | undefined;
  /**
   * Whether a new Raft snapshot is needed after a corrupt message file was repaired. A repair writes a new
   * file, so the existing snapshot may still hold a hard link to the corrupt one.
   */
  #hasStaleLinks = false;
  #isStateDamaged = false;
  #repairedAt: number | null = null;
  #isRunning = false;
  #isQueued = false;
  #turn: Promise<unknown> = Promise.resolve();
  #retries = 0;
  #cancelRetry: Cancel | null = null;

  /** Must be called before the stores are opened, so that they open even if they contain corrupt files. */
  constructor(options: SelfRepairOptions) {
    this.#options = options;
    const { nodeId, raft, storage, clock, logger } = options;
    this.#warnings = new RateLimitedLog(logger, clock);
    const isDamaged = (): boolean => this.damagedFiles > 0 || !this.hasIntactMessages;
    this.#peers = new RepairPeers({ nodeId, raft, isDamaged, repairs: () => this.#repairs });
    this.scrubber = new Scrubber({
      clock,
      limits: options.scrub,
      pass: (pace, followsStart) => this.#scrub(pace, followsStart),
      onFailed: ({ message }) =>
        logger.warn(
          { reason: message },
          "the node could not finish checking its files, and tries again later",
        ),
    });
    storage.store.tolerateDamage?.({ onSuspect: () => this.#wake(), repaired: () => this.#attempted() });
    storage.snapshots.tolerateDamage?.(() => {
      this.#damagedSnapshot = null;
    });
    storage.log.repairs?.onDamage(() => this.#wake());
  }

  metrics(metrics: Metrics): void {
    metrics.gauge("damaged_files", "Damaged files that are not repaired yet", () => this.damagedFiles);
    metrics.totals("damaged_files_replaced", "Damaged files that were replaced", "outcome", () =>
      Object.entries(this.totals),
    );
    metrics.gauge(
      "files_checked_timestamp_seconds",
      "When the node last finished checking its files for corruption, or 0 if it has not yet",
      () => (this.scrubber.checkedAt ?? 0) / 1000,
    );
  }

  problems(): Iterable<OverviewProblem> {
    return damageProblems(this.report(), this.#options.clock.nowMs());
  }

  start(): void {
    this.#isRunning = true;
    this.scrubber.start();
    this.#wake();
  }

  async stop(): Promise<void> {
    if (!this.#isRunning) return;
    this.#isRunning = false;
    this.#cancelRetry?.();
    this.#peers.stop();
    await this.scrubber.stop();
    await this.#turn;
  }

  get hasIntactMessages(): boolean {
    return this.#repairs?.isIntact !== false;
  }

  get damagedFiles(): number {
    return this.#logged.size;
  }

  /** See `RepairPeers.isDamaged`. */
  isPeerDamaged(member: string): Promise<boolean | null> {
    return this.#peers.isDamaged(member);
  }

  report(): DamageReport {
    const { isAsked: checking, checkedAt } = this.scrubber;
    return {
      nodeId: this.#options.nodeId,
      files: this.#files(),
      checking,
      checkedAt,
      repairedAt: this.#repairedAt,
    };
  }

  check(): void {
    this.scrubber.ask();
  }

  /** Marks the state store as corrupt. Called when a backup or a snapshot could not read it. */
  stateIsDamaged(): void {
    this.#isStateDamaged = true;
    this.#wake();
  }

  /**
   * Waits briefly for any repair of corrupt messages, and rejects with `not_ready` if corruption remains.
   * Called before a backup, which would otherwise block the repair and then fail.
   */
  async assertIntactMessages(): Promise<void> {
    if (!this.hasIntactMessages) await this.#attempted();
    if (!this.hasIntactMessages) throw messagesDamaged();
  }

  giveUp(path: string, messagesMax: number): Promise<Pick<DamagedFileRow, "messages" | "holes">> {
    const refused = (why: string): Error =>
      new JangadaError("give_up_refused", `nothing was given up. ${why}`);
    return this.#inTurn(async () => {
      const file = this.#files().find((known) => known.path === path && path.startsWith(MESSAGES_DIR));
      if (file === undefined) throw refused("This node has no such damaged file of messages.");
      if (file.messages > messagesMax)
        throw refused(`By now ${file.messages} messages of the file are damaged.`);
      const outcome = await this.#attempt(basename(path), ["removed", "damaged"]);
      this.#logChanges();
      this.#wake();
      if (outcome.kind === "repaired") return this.#described(outcome.lost);
      const busy = "A snapshot is being taken, or the damage has changed. Try again.";
      throw refused(outcome.kind === "busy" ? busy : DAMAGE_ADVICE[STATES[outcome.kind]]);
    });
  }

  get #repairs(): Repairs | undefined {
    const { replica, storage } = this.#options;
    return replica.needsSnapshot ? undefined : storage.store.repairs;
  }

  get #isSnapshotDamaged(): boolean {
    return this.#damagedSnapshot === this.#options.storage.snapshots.latest();
  }

  #files(): DamagedFileRow[] {
    const files = (this.#repairs?.damaged ?? []).map(({ name, holes }) => ({
      path: `${MESSAGES_DIR}/${name}`,
      state: STATES[this.#attempts.get(name)?.kind ?? "busy"],
      ...this.#described(holes),
    }));
    const add = (path: string, state: DamageState): void => {
      files.push({ path: `${GROUP_DIR}/${path}`, state, messages: 0, holes: [] });
    };
    for (const path of this.#options.storage.log.repairs?.damaged() ?? [])
      add(`${NAMES.log}/${basename(path)}`, "repairing");
    if (this.#isSnapshotDamaged) add(NAMES.snapshots, "repairing");
    if (this.#isStateDamaged) add("state/data.mdb", "beyond-repair");
    return files;
  }

  #described(holes: readonly Hole[]): Pick<DamagedFileRow, "messages" | "holes"> {
    const { machine } = this.#options.replica;
    const ids = new EventIds(GROUP, machine);
    return {
      messages: holes.reduce((sum, { messages }) => sum + messages, 0),
      holes: holes.slice(0, HOLES_NAMED_MAX).map(({ topicId, after, through, messages }) => ({
        topic: machine.topics.byId(topicId)?.name ?? null,
        messages,
        firstId: ids.format(after + 1),
        lastId: ids.format(through),
      })),
    };
  }

  async #scrub(pace: Pace, followsStart: boolean): Promise<void> {
    await this.#repairs?.scrub(pace);
    await this.#turn;
    // Check the snapshot for corruption only if the message files are intact. The snapshot hard-links those
    // files, so the same corruption would be reported twice.
    if (this.hasIntactMessages) await this.#scrubSnapshot(pace);
    if (!followsStart) {
      await this.#options.storage.log.repairs?.scrub(pace);
      this.#isStateDamaged = (await unlessDamaged(this.#scrubState(pace))) === null;
    }
    this.#wake();
    await this.#turn;
  }

  /**
   * Checks the newest Raft snapshot for corruption. A newer snapshot may replace it and delete its files
   * during the check. That is allowed on purpose, so that a slow check does not tie up space on a full disk.
   */
  async #scrubSnapshot(pace: Pace): Promise<void> {
    const { raft, storage } = this.#options;
    const newest = raft.isRenewingSnapshot ? null : storage.snapshots.latest();
    if (newest !== null && (await unlessDamaged(newest.verify(pace))) === null)
      this.#damagedSnapshot = newest;
  }

  async #scrubState(pace: Pace): Promise<void> {
    const { replica, storage } = this.#options;
    // Skip the check if disk space is low: LMDB reuses no pages while a read view is open, so its file may
    // grow.
    if (storage.space.leftBytes() !== null && !this.#isStateDamaged) return;
    const { records: view } = await replica.view();
    try {
      for await (const records of view.storedEntries?.() ?? view.entries())
        await pace(records.reduce((sum, { key, value }) => sum + key.length + value.length, 0));
    } finally {
      view.release();
    }
  }

  #inTurn<Result>(task: () => Promise<Result>): Promise<Result> {
    const result = this.#turn.then(task);
    this.#turn = result.catch(() => undefined);
    return result;
  }

  #attempted(): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.#options.clock.after(READER_TIMEOUT_MS, resolve);
      void this.#turn.then(cancel).then(resolve);
    });
  }

  #wake(): void {
    if (this.#isQueued || !this.#isRunning) return;
    this.#isQueued = true;
    void this.#inTurn(async () => {
      this.#isQueued = false;
      if (!this.#isRunning) return;
      await this.#round().catch((error: unknown) => this.#failed(error));
      this.#cancelRetry?.();
      if (this.damagedFiles === 0 && this.hasIntactMessages) this.#retries = 0;
      else if (this.#isRunning) {
        const pauseMs = exponentialBackoffMs(this.#retries++, RETRY_MS_MIN, RETRY_MS_MAX);
        this.#cancelRetry = this.#options.clock.after(pauseMs, () => this.#wake());
      }
    });
  }

  #failed(error: unknown): void {
    this.#warnings.warn(
      "repair",
      { reason: asError(error).message },
      "a repair was interrupted; the node tries again",
    );
  }

  async #round(): Promise<void> {
    const { raft, storage } = this.#options;
    await this.#repairs?.examine();
    this.#logChanges();
    if (this.damagedFiles > 0) raft.leadership.check();
    // A corrupt message cannot be fetched from a peer if retention has already removed it on all other
    // members. Let the repair drop such messages without the usual confirmation from an operator, since the
    // rest of the cluster no longer keeps them either.
    const givesUp: Shortfall[] = ["removed"];
    for (const { name } of this.#repairs?.damaged ?? []) {
      if (this.#isRunning) await this.#attempt(name, givesUp).catch((error: unknown) => this.#failed(error));
    }
    if (!this.#isRunning) return;
    if (this.hasIntactMessages && (this.#hasStaleLinks || this.#isSnapshotDamaged)) {
      raft.renewSnapshot(
        new ClusterError("snapshot_corrupt", "one of its files is damaged"),
        this.#hasStaleLinks,
      );
      this.#hasStaleLinks = false;
    }
    if ((await storage.log.repairs?.dropDamaged()) === false) raft.cutLog();
    this.#logChanges();
  }

  async #attempt(name: string, givesUp: readonly Shortfall[]): Promise<RepairOutcome> {
    const { replica, storage } = this.#options;
    const outcome = (await this.#repairs?.repair(name, {
      givesUp,
      sources: this.#peers.sources(),
      // Use at most half of the free disk space, leaving the rest for the Raft log.
      freeSpaceBytes: storage.space.freeBytes() / 2,
      atCheckpoint: (work) => replica.atCheckpoint(work),
    })) ?? { kind: "busy" };
    this.#attempts.set(name, outcome);
    return outcome;
  }

  /** Logs and counts the files that became corrupt, changed state or were replaced since the last call. */
  #logChanges(): void {
    const { logger, clock, storage } = this.#options;
    const files = this.#files();
    const before = this.#logged;
    this.#logged = new Map(files.map(({ path, state }) => [path, state]));
    for (const { path, state, messages } of files) {
      if (before.get(path) === state) continue;
      logger.error({ code: codeOf(path), path, messages, remedy: DAMAGE_ADVICE[state] }, "a file is damaged");
    }
    for (const path of before.keys()) {
      if (this.#logged.has(path)) continue;
      const outcome = this.#attempts.get(basename(path));
      const lost = outcome?.kind === "repaired" ? outcome.lost : [];
      this.#attempts.delete(basename(path));
      this.#hasStaleLinks ||= path.startsWith(MESSAGES_DIR) && storage.snapshots.latest() !== null;
      this.#repairedAt = clock.nowMs();
      this.totals[lost.length > 0 ? "given_up" : "repaired"] += 1;
      if (lost.length === 0) logger.info({ path }, "a damaged file was replaced");
      else
        logger.warn(
          { path, ...this.#described(lost) },
          "damaged messages were given up, and their readers get a gap",
        );
    }
  }
}

function codeOf(path: string): string {
  if (path.startsWith(`${GROUP_DIR}/${NAMES.log}/`)) return "log_corrupt";
  return path.endsWith(NAMES.snapshots) ? "snapshot_corrupt" : "store_corrupt";
}
