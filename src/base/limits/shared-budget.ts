/**
 * One memory budget for the buffers that clients can fill: those of connections, request bodies, responses and
 * uncommitted commands. Two rules limit each buffer, besides its own limit. A single load meets neither.
 *
 * 1. It takes only what the other buffers leave of the budget, because their own limits add up to more than a small
 *    node has. It keeps a minimum however full they are.
 * 2. Under several loads, it grows only by as much as fits into the memory that is measured to be spare. The buffers'
 *    sizes cannot tell that, because they leave out the state, the caches, the copies and the garbage.
 */

/** While a message is handled, it exists up to three times, for example as bytes, as text and as a command. */
const COPIES = 3;

/** The fraction of its minimum that a buffer keeps even without spare memory, so that small messages still flow. */
export const LAST_RESORT_RATIO = 1 / 4;

/** A single load fills at most two buffers: the one that receives it, and that of the uncommitted commands. */
const BUFFERS_PER_LOAD = 2;

/**
 * A buffer is under load for `forMs` after it has asked for more than `bytesMin`. Its size cannot tell that, because a
 * buffer that refuses its load stays small.
 */
const LOADED = { bytesMin: 1024 * 1024, forMs: 60_000 } as const;

export interface BudgetMember {
  /** The buffer's own limit. */
  readonly bytesMax: number;
  /** What the buffer may use however full the others are, so that they cannot stop its ordinary work. */
  readonly bytesMin: number;
  usedBytes(): number;
}

export interface BudgetShare {
  /** Returns the buffer's current limit. */
  readonly limitBytes: () => number;
  /** Returns whether the buffer may handle `bytes` in one step, such as parsing a body or building a response. */
  readonly mayHandle: (bytes: number) => boolean;
}

export interface BudgetPorts {
  monotonicMs(): number;
  /** Returns how much more the process can safely allocate. It is negative if the process should free memory. */
  spareBytes(): number;
}

const UNLIMITED: BudgetPorts = { monotonicMs: () => 0, spareBytes: () => Number.POSITIVE_INFINITY };

export class SharedBudget {
  readonly #bytesMax: number;
  readonly #ports: BudgetPorts;
  /** The buffers, each with the time until which it is under load. */
  readonly #members = new Map<BudgetMember, number>();

  constructor(bytesMax = Number.POSITIVE_INFINITY, ports = UNLIMITED) {
    this.#bytesMax = bytesMax;
    this.#ports = ports;
  }

  join(member: BudgetMember): BudgetShare {
    this.#members.set(member, Number.NEGATIVE_INFINITY);
    const { bytesMax, bytesMin } = member;
    return {
      limitBytes: () => {
        const usedBytes = member.usedBytes();
        const byOthers = Math.max(bytesMin, this.#bytesMax - this.#usedBesides(member));
        const byMemory = Math.max(
          LAST_RESORT_RATIO * bytesMin,
          usedBytes + this.#askToGrow(member, usedBytes),
        );
        return Math.min(bytesMax, byOthers, byMemory);
      },
      mayHandle: (bytes) => bytes <= this.#askToGrow(member, bytes),
    };
  }

  #usedBesides(member: BudgetMember): number {
    let bytes = 0;
    for (const other of this.#members.keys()) if (other !== member) bytes += other.usedBytes();
    return bytes;
  }

  /** Records that `member` wants `bytes`, and returns by how much the second rule lets it grow. */
  #askToGrow(member: BudgetMember, bytes: number): number {
    // Ask for the spare memory under any load, because that also collects garbage during a burst.
    const spareBytes = this.#ports.spareBytes();
    const nowMs = this.#ports.monotonicMs();
    if (bytes > LOADED.bytesMin) this.#members.set(member, nowMs + LOADED.forMs);
    let loaded = 0;
    for (const untilMs of this.#members.values()) if (untilMs > nowMs) loaded += 1;
    return loaded > BUFFERS_PER_LOAD ? spareBytes / COPIES : Number.POSITIVE_INFINITY;
  }
}
