/**
 * Erases the payloads of deleted topics from a member's disk: first from the message files and the state,
 * then from the snapshot and the log. The order matters, because a new snapshot links the message files and
 * copies the state, and the log can only be dropped after a snapshot. Every step can be repeated, so the
 * erasure simply restarts after a crash.
 */

import * as z from "zod";
import type { RaftNode } from "../../../cluster/node.ts";
import { asError } from "../../../common/errors.ts";
import { JangadaError } from "../../base/errors.ts";
import { exponentialBackoffMs } from "../../base/runtime/backoff.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { Replica } from "../../replica/applying/replica.ts";
import { NodeQuery, responsesOf } from "../../replica/peers/node-query.ts";
import { peerLinks } from "../../replica/peers/peer-links.ts";
import type { Storage } from "../../replica/storage.ts";
import type { ReplicaMaintenance } from "./maintenance.ts";

export interface ErasureLimits {
  readonly afterMs: number;
  readonly lookPeriodMs: number;
}

/** The members' progress in erasing the topics that were deleted up to log index `through`. */
export interface ErasureProgress {
  readonly through: number;
  readonly done: boolean;
  /**
   * Each member's progress in erasing deleted topics from its disk. `pending` describes what it is doing or
   * waiting for, and is `null` once it is done.
   */
  readonly members: readonly { readonly node: string; readonly pending: string | null }[];
  /** The members that did not respond because they are down or busy. */
  readonly unanswered: readonly string[];
}

export interface EraserOptions {
  readonly nodeId: string;
  readonly raft: Pick<RaftNode, "calls" | "peers" | "cutLog">;
  readonly replica: Replica;
  readonly storage: Storage;
  readonly maintenance: Pick<ReplicaMaintenance, "erase">;
  /** Proposes an entry whose only purpose is to advance the Raft log. */
  readonly tick: () => void;
  /**
   * A clock whose `nowMs` returns the cluster-wide time that is recorded in Raft log entries, instead of this
   * node's wall-clock time.
   */
  readonly clock: Clock;
  readonly logger: Logger;
  readonly limits: ErasureLimits;
  /** Called on a disk error, after which the node must stop. */
  readonly onFailed: (error: Error) => void;
}

const DOING = {
  working: "it is rewriting its files",
  behind: "it has yet to catch up",
  busy: "it waits for a snapshot, a backup or a round of retention",
  damage: "it waits for the repair of a damaged file; see jangada damage ls",
  room: "its disk lacks the free space to copy a file",
  log: "it is cutting its log, which waits for members and edges that are behind",
} as const;

type Obstacle = Exclude<keyof typeof DOING, "working">;

/** The initial and maximum delays of the exponential backoff between attempts at an erasure step. */
const RETRY_MS_MIN = 100;
const RETRY_MS_MAX = 60_000;

const responseShape = z.object({ pending: z.string().nullable() });

/**
 * Aborts an erasure because the node is stopping, or a peer's snapshot has replaced the data being erased.
 */
class ErasureAborted extends Error {}

export class Eraser {
  readonly #options: EraserOptions;
  readonly #query;
  /** The log index up to which an operator has requested immediate erasure of deleted topics. */
  #wantedThrough = 0;
  #running: Promise<void> | null = null;
  #doing: keyof typeof DOING = "working";
  #isStarted = false;
  #cancelLooks: Cancel = () => undefined;
  #endPause: () => void = () => undefined;

  constructor(options: EraserOptions) {
    this.#options = options;
    const kind = { name: "erase", question: z.object({ through: z.number() }), answer: responseShape };
    this.#query = new NodeQuery(peerLinks(options), kind, async ({ through }) => ({
      pending: this.#pending(through),
    }));
  }

  start(): void {
    const { clock, limits } = this.#options;
    this.#isStarted = true;
    this.#cancelLooks = clock.every(limits.lookPeriodMs, () => this.#look());
  }

  async stop(): Promise<void> {
    this.#isStarted = false;
    this.#cancelLooks();
    this.#endPause();
    await this.#running;
  }

  /**
   * Asks all members to erase the topics deleted up to log index `through` (by default the last applied
   * index), and returns their progress. Must be called after a read barrier.
   */
  async askAll(through?: number): Promise<ErasureProgress> {
    const { replica } = this.#options;
    if (through !== undefined && through > replica.appliedIndex)
      throw new JangadaError(
        "invalid_request",
        "`through` must come from an earlier response of this cluster",
      );
    const index = through ?? replica.appliedIndex;
    const gathered = await this.#query.atAll({ through: index });
    const members = responsesOf(gathered);
    const { unanswered } = gathered;
    const isDone = unanswered.length === 0 && members.every(({ pending }) => pending === null);
    return { through: index, done: isDone, members, unanswered };
  }

  #pending(through: number): string | null {
    const { replica } = this.#options;
    if (replica.pendingErasure.erasedThrough >= through) return null;
    if (!this.#isStarted || replica.appliedIndex < through) return DOING.behind;
    this.#wantedThrough = Math.max(this.#wantedThrough, through);
    this.#look();
    return DOING[this.#doing];
  }

  #look(): void {
    const { replica, clock, limits, onFailed } = this.#options;
    const { pendingErasure } = replica;
    const isDue =
      pendingErasure.erasedThrough < this.#wantedThrough ||
      pendingErasure.reachesBackTo(clock.nowMs() - limits.afterMs);
    if (!isDue || this.#running !== null) return;
    this.#running = this.#erase()
      .catch((error: unknown) => {
        if (
          this.#isStarted &&
          replica.pendingErasure === pendingErasure &&
          !(error instanceof ErasureAborted)
        )
          onFailed(asError(error));
      })
      .finally(() => {
        this.#running = null;
        this.#doing = "working";
      });
  }

  async #erase(): Promise<void> {
    const { raft, replica, storage, maintenance, tick, logger } = this.#options;
    const { pendingErasure } = replica;
    const isWanted = (): boolean => this.#isStarted && replica.pendingErasure === pendingErasure;
    const until = (attempt: () => Promise<Obstacle | null>): Promise<void> => this.#until(isWanted, attempt);
    const deletions = pendingErasure.begin();
    const through = replica.machine.head;
    let after = 0;
    do {
      await until(async () => {
        if (replica.needsSnapshot) return "behind";
        const step = await maintenance.erase({ after, through, deleted: deletions.deleted });
        after = step.erasedThrough;
        return step.obstacle ?? null;
      });
    } while (after < through);
    // Rewrite the state store using at most half of the free disk space, leaving the rest for the Raft log.
    await until(() => replica.renewState(storage.space.freeBytes() / 2, isWanted));
    const stale = storage.snapshots.latest();
    const dropLog = await storage.log.retireFiles?.();
    await until(async () => {
      const newest = storage.snapshots.latest();
      const isRenewed = newest !== null && newest !== stale && newest.meta.index <= replica.durableIndex;
      if ((await dropLog?.()) !== false && isRenewed)
        return (await storage.snapshots.hasOthers?.()) ? "busy" : null;
      // Append a no-op entry, so that old Raft log files get deleted even in an idle cluster. A file that
      // reaches index 100 can be deleted only once the log has grown past 100, even if Raft has since
      // truncated the log to 90.
      tick();
      raft.cutLog();
      return "log";
    });
    replica.erased(deletions);
    logger.info(
      { index: deletions.index },
      "the payloads of deleted topics are erased from this node's files",
    );
  }

  async #until(isWanted: () => boolean, attempt: () => Promise<Obstacle | null>): Promise<void> {
    const { clock, logger } = this.#options;
    const pauseMs = (retries: number): number => exponentialBackoffMs(retries, RETRY_MS_MIN, RETRY_MS_MAX);
    for (let retries = 0; isWanted(); retries += 1) {
      const obstacle = await attempt();
      this.#doing = obstacle ?? "working";
      if (!isWanted()) break;
      if (obstacle === null) return;
      if (pauseMs(retries) === RETRY_MS_MAX && pauseMs(retries - 1) < RETRY_MS_MAX)
        logger.warn({ reason: DOING[obstacle] }, "the erasure of deleted topics is held up on this node");
      await new Promise<void>((resolve) => {
        const cancel = clock.after(pauseMs(retries), resolve);
        this.#endPause = () => resolve(cancel());
      });
    }
    throw new ErasureAborted();
  }
}
