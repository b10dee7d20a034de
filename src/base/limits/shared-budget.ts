/**
 * One memory budget for the buffers that clients can fill: those of connections, request bodies, responses and
 * uncommitted commands. Two rules limit each buffer, besides its own limit. A single load meets neither.
 *
 * 1. It takes only what the other buffers leave of the budget, because their own limits add up to more than a small
 *    node has. It keeps a minimum however full they are.
 * 2. Under several loads, it grows only into the memory that is measured to be spare. The buffers' sizes cannot tell
 *    how much that is, because they leave out the state, the caches, the copies and the garbage. Some free memory is
 *    reserved for the next copies and garbage. The reserve grows with the load, so that a light load can use the rest.
 */
import { JangadaError } from "../errors.js";

/** The fraction of its minimum that a buffer keeps even without spare memory, so that small messages still flow. */
export const LAST_RESORT_RATIO = 1 / 4;

/**
 * A node is under several loads when two buffers that clients fill directly each hold more than `bytes`. The state lasts
 * for `forMs`, because refused clients soon try again.
 */
const SEVERAL_LOADS = { bytes: 1024 * 1024, forMs: 30_000 } as const;

/**
 * The bytes that are reserved for each byte in a buffer. Data that waits for a slow client causes only a little
 * garbage. Data in a downstream buffer is being copied for the log, the peers and the message store.
 */
const RESERVE_RATIO = { direct: 1 / 2, downstream: 3 / 2 } as const;

/**
 * When the buffers shrink, the reserve takes this long to halve, because they also shrink when a flood is refused, and
 * that must not let the flood in again.
 */
const RESERVE_HALF_LIFE_MS = 10 * 60_000;

/**
 * The largest reserve, and the largest fraction of a small node's memory that it may be. Even a flood needs no more for
 * the copies that are made of its data, its garbage, and the maintenance thread.
 */
const RESERVE_MAX = { bytes: 54 * 1024 * 1024, ratio: 0.225 } as const;

/** Returns the error for a request that `mayHandle` has refused. */
export function shortOfMemory(): JangadaError {
  return new JangadaError(
    "overloaded",
    "the node has too little free memory for a request of this size: try again later, or give it more memory",
  );
}

export interface BudgetMember {
  /** The buffer's own limit. */
  readonly bytesMax: number;
  /** The size that the buffer may reach even if the other buffers fill the budget, so that they cannot starve it. */
  readonly bytesMin: number;
  /** Whether the buffer only takes over the data of other buffers, and so is no load of its own. */
  readonly isDownstream?: boolean;
  /** Returns the bytes that count against the limits. */
  usedBytes(): number;
  /**
   * Returns the bytes that the buffer really holds, if `usedBytes` includes upper bounds. Only these need a reserve, or
   * else a request for a small page would weigh as much as many uploads.
   */
  heldBytes?(): number;
}

export interface BudgetShare {
  /** Returns the buffer's current limit. */
  readonly limitBytes: () => number;
  /** Returns whether the buffer may handle `bytes` in one step, such as parsing a body or building a response. */
  readonly mayHandle: (bytes: number) => boolean;
}

export interface BudgetPorts {
  /** The memory use at which the kernel kills the process. */
  readonly killedAtBytes: number;
  monotonicMs(): number;
  /** Measures the process's memory if that is due, and collects garbage if necessary. */
  checkMemory(): void;
  /** Returns the process's memory use at the last measurement. */
  residentBytes(): number;
}

const UNLIMITED: BudgetPorts = {
  killedAtBytes: Number.POSITIVE_INFINITY,
  monotonicMs: () => 0,
  checkMemory: () => undefined,
  residentBytes: () => 0,
};

function reserveFor(member: BudgetMember): number {
  const heldBytes = member.heldBytes?.() ?? member.usedBytes();
  return heldBytes * (member.isDownstream ? RESERVE_RATIO.downstream : RESERVE_RATIO.direct);
}

export class SharedBudget {
  readonly #bytesMax: number;
  readonly #ports: BudgetPorts;
  readonly #members: BudgetMember[] = [];
  #needsLargestReserve = (): boolean => false;
  #severalLoadsUntilMs = Number.NEGATIVE_INFINITY;
  #reserve = { bytes: 0, atMs: 0 };

  constructor(bytesMax = Number.POSITIVE_INFINITY, ports = UNLIMITED) {
    this.#bytesMax = bytesMax;
    this.#ports = ports;
  }

  join(member: BudgetMember): BudgetShare {
    this.#members.push(member);
    const { bytesMax, bytesMin } = member;
    return {
      limitBytes: () => {
        const byOthers = Math.max(bytesMin, this.#bytesMax - this.#usedBesides(member));
        const byMemory = Math.max(LAST_RESORT_RATIO * bytesMin, member.usedBytes() + this.#growthBytesMax());
        return Math.min(bytesMax, byOthers, byMemory);
      },
      mayHandle: (bytes) => bytes <= this.#growthBytesMax(),
    };
  }

  /** Keeps the largest reserve while `isNeeded` returns true, for work that needs much memory outside the buffers. */
  useLargestReserveWhile(isNeeded: () => boolean): void {
    this.#needsLargestReserve = isNeeded;
  }

  #usedBesides(member: BudgetMember): number {
    let bytes = 0;
    for (const other of this.#members) if (other !== member) bytes += other.usedBytes();
    return bytes;
  }

  /**
   * Returns how many bytes a buffer may add. Under several loads, that is the free memory less the reserve, which can
   * be negative. Otherwise it is Infinity.
   */
  #growthBytesMax(): number {
    const ports = this.#ports;
    // The memory is checked under a single load too, so that the garbage of a burst is collected in time.
    ports.checkMemory();
    const nowMs = ports.monotonicMs();
    const loads = this.#members.filter(
      (it) => it.isDownstream !== true && it.usedBytes() > SEVERAL_LOADS.bytes,
    );
    if (loads.length > 1) this.#severalLoadsUntilMs = nowMs + SEVERAL_LOADS.forMs;
    if (nowMs >= this.#severalLoadsUntilMs) return Number.POSITIVE_INFINITY;
    return ports.killedAtBytes - ports.residentBytes() - this.#reserveBytes(nowMs);
  }

  /**
   * Returns how much free memory the buffers must leave: what the load needs now, or what remains of an earlier, larger
   * reserve. It remembers the result for the next call.
   */
  #reserveBytes(nowMs: number): number {
    const largestBytes = Math.min(RESERVE_MAX.bytes, RESERVE_MAX.ratio * this.#ports.killedAtBytes);
    const neededBytes = this.#needsLargestReserve()
      ? largestBytes
      : this.#members.reduce((sum, member) => sum + reserveFor(member), 0);
    const remainingBytes = this.#reserve.bytes / 2 ** ((nowMs - this.#reserve.atMs) / RESERVE_HALF_LIFE_MS);
    const bytes = Math.min(largestBytes, Math.max(neededBytes, remainingBytes));
    this.#reserve = { bytes, atMs: nowMs };
    return bytes;
  }
}
