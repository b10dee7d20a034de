/**
 * Tracks the resources reserved by this process's commands in flight. The replicated state does not include
 * them yet, so the admission checks for memory, disk space and user quotas add them to the current usage.
 * Otherwise a single burst could far exceed those limits.
 */
import type { CommandResult } from "../../state-machine/effects.ts";
import { Holdings } from "../../state-machine/holdings.ts";
import type { Demand, ResourcePool } from "../../state-machine/needs.ts";
import { PendingEvictions, type Settle } from "./pending-evictions.ts";
import { PendingTopics } from "./pending-topics.ts";
import { THRESHOLDS } from "./thresholds.ts";

const NO_DEMANDS: readonly Demand[] = Object.freeze([]);
const NO_TOPICS: readonly string[] = Object.freeze([]);

/**
 * What becomes of a write that cannot be stored:
 *
 * - "refuse": it fails.
 * - "dead-letter": it becomes a dead letter, because its publisher cannot be told.
 * - "refuse-at-once": it fails if `submit` finds that at once, and otherwise becomes a dead letter. This is for a
 *   publisher that does not wait for the commit.
 * - "accept": like "refuse", but no schema applies, because the broker writes the message on a client's behalf.
 */
export type WhenInvalid = "refuse" | "dead-letter" | "refuse-at-once" | "accept";

/**
 * The memory, disk space and quota set aside for one command while it awaits its Raft commit. Later commands
 * are checked against what remains, so that a burst cannot exceed a limit.
 */
export class Reservation {
  readonly kind = "reserved";
  /**
   * The user whose quotas the command counts against. `null` if no quota applies, because the cluster has
   * only one user or the command is internal.
   */
  readonly user: string | null;
  /** The encoded size of the command. */
  bytes = 0;
  /**
   * The extra bytes that applying the command writes to disk. For example, a small patch to a retained JSON
   * document stores the whole new document.
   */
  causedBytes = 0;
  /** What the command costs the node, in the unit of `workOf`. */
  work = 0;
  /** An upper bound on the memory that the command adds to the replicated state. */
  memoryBytes = 0;
  /**
   * This process's memory budget for all its uncommitted commands, as computed when this command was
   * accepted. The servers stop reading from publishers once a set fraction of the budget is in use. It is
   * `null` if the command needs no memory.
   */
  memoryCapacityBytes: number | null = null;
  demands: readonly Demand[] = NO_DEMANDS;
  /** The names of the topics that the command will create. */
  newTopics: readonly string[] = NO_TOPICS;
  /** Set if the command counts on an eviction, which then waits for its result. */
  settleEviction: Settle | null = null;
  /** This is kept because the command is checked again if the schemas change before its commit. */
  whenInvalid: WhenInvalid = "refuse";

  constructor(user: string | null) {
    this.user = user;
  }

  /** Returns `done`, extended to tell a waiting eviction whether the command has used its room. */
  settling(done: (result: CommandResult) => void): typeof done {
    const settle = this.settleEviction;
    if (settle === null) return done;
    return (result) => {
      settle(result.kind !== "failed" && result.kind !== "dead-lettered");
      done(result);
    };
  }
}

/**
 * The number and size of one user's commands that await their commit. `bytes` includes data that applying
 * them will generate, such as the full document that results from a patch.
 */
interface QueueUse {
  bytes: number;
  commands: number;
}

/**
 * Adds up the resources reserved by this process's uncommitted commands, so that limit checks can include
 * them. `add` makes a command's reservation, which is released in two parts, in either order:
 *
 * - `releaseGrowth` frees its memory and quotas when its caller gets a result, even a timeout.
 * - `dequeue` frees its place in the command queue when it is applied, which may be after that timeout.
 */
export class Ledger {
  readonly pendingTopics = new PendingTopics();
  readonly evicting = new PendingEvictions();
  readonly #newTopicsMax: number;
  #commands = 0;
  #work = 0;
  #bytes = 0;
  #causedBytes = 0;
  #memoryBytes = 0;
  /**
   * Set while reading from publishers is paused because uncommitted commands have reserved too much memory.
   * Reading resumes once they hold no more than this many bytes.
   */
  #resumeAtBytes: number | null = null;
  readonly #queueByUser = new Map<string, QueueUse>();
  readonly #demands = new Holdings();

  /** `topicsMax` is the value of `--max-topics`. */
  constructor(topicsMax = Number.POSITIVE_INFINITY) {
    this.#newTopicsMax = Math.ceil(THRESHOLDS.backpressure.newTopicsRatio * topicsMax);
  }

  get commands(): number {
    return this.#commands;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get work(): number {
    return this.#work;
  }

  get causedBytes(): number {
    return this.#causedBytes;
  }

  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  /** Whether uncommitted commands have reserved so much memory or so many topics that busy clients should wait. */
  get isCrowded(): boolean {
    return this.#resumeAtBytes !== null || this.pendingTopics.size > this.#newTopicsMax;
  }

  queueOf(user: string): Readonly<QueueUse> | undefined {
    return this.#queueByUser.get(user);
  }

  demandOf(user: string, pool: ResourcePool): number {
    return this.#demands.of(user)[pool];
  }

  add(reservation: Reservation): void {
    const { memoryCapacityBytes } = reservation;
    const { startRatio, memoryEndRatio } = THRESHOLDS.backpressure;
    this.#countQueue(reservation, 1);
    this.#countGrowth(reservation, 1);
    if (memoryCapacityBytes !== null && this.#memoryBytes > startRatio * memoryCapacityBytes)
      this.#resumeAtBytes ??= memoryEndRatio * memoryCapacityBytes;
  }

  /**
   * Releases the memory and quotas reserved for a command. Called when the command succeeds, fails or times
   * out.
   */
  releaseGrowth(reservation: Reservation): void {
    this.#countGrowth(reservation, -1);
    if (this.#resumeAtBytes !== null && this.#memoryBytes <= this.#resumeAtBytes) this.#resumeAtBytes = null;
  }

  /**
   * Subtracts a command from the count and total size of uncommitted commands. Call this when its Raft
   * proposal is applied. Do not call it when the command merely times out, because its proposal is then still
   * queued.
   */
  dequeue(reservation: Reservation): void {
    this.#countQueue(reservation, -1);
  }

  #countQueue({ user, bytes, causedBytes, work }: Reservation, sign: 1 | -1): void {
    this.#work += sign * work;
    this.#commands += sign;
    this.#bytes += sign * bytes;
    this.#causedBytes += sign * causedBytes;
    if (user === null) return;
    const use = this.#queueByUser.get(user) ?? { bytes: 0, commands: 0 };
    if (use.commands === 0) this.#queueByUser.set(user, use);
    use.bytes += sign * (bytes + causedBytes);
    use.commands += sign;
    if (use.commands === 0) this.#queueByUser.delete(user);
  }

  #countGrowth({ user, memoryBytes, demands, newTopics }: Reservation, sign: 1 | -1): void {
    this.#memoryBytes += sign * memoryBytes;
    for (const topic of newTopics) this.pendingTopics.count(topic, sign);
    if (user === null || demands.length === 0) return;
    const reserved = this.#demands.count(user, sign);
    for (const { pool, more } of demands) reserved[pool] += sign * more;
  }
}
