/**
 * One memory budget for the buffers that clients can fill: those of connections, request bodies, responses
 * and uncommitted commands. Their own limits add up to more than a small node has. So each may reach its own
 * limit only while the others leave it enough, and it keeps a minimum however full they are.
 *
 * The buffers' sizes do not include the copies and the garbage that a load causes. So the budget also shrinks
 * when the process is measured to be close to the limit at which the kernel kills it.
 */

/** The factor by which the budget and the minimums shrink when the process is about to be killed. */
export const MEMORY_PRESSURE_MAX = 4;

/** Below this pressure, no request is refused for it. A single load can reach that much with its garbage. */
const REFUSING_PRESSURE = 2;

/** Buffers that use less than this fraction of the budget count as idle. */
const IDLE_RATIO = 1 / 8;

/**
 * Returns a factor from 1, while there is enough free memory, to `MEMORY_PRESSURE_MAX`. With `moreBytes`, it returns
 * what the pressure would be after allocating those.
 */
export type Pressure = (moreBytes?: number) => number;

export interface BudgetMember {
  /** The buffer's own limit. */
  readonly bytesMax: number;
  /** What the buffer may use without memory pressure, so that the other buffers cannot stop its ordinary work. */
  readonly bytesMin: number;
  usedBytes(): number;
}

export class SharedBudget {
  readonly #bytesMax: number;
  readonly #pressure: Pressure;
  readonly #members: BudgetMember[] = [];

  constructor(bytesMax = Number.POSITIVE_INFINITY, pressure: Pressure = () => 1) {
    this.#bytesMax = bytesMax;
    this.#pressure = pressure;
  }

  /**
   * Whether the process is short of memory while its buffers are full, so that it has to finish its work before it
   * begins more. This ends when the buffers drain, even if the memory is not freed.
   */
  get isExhausted(): boolean {
    const pressure = this.#pressure();
    if (pressure < REFUSING_PRESSURE) return false;
    return pressure * this.#usedBytes > this.#bytesMax;
  }

  /**
   * Returns whether a buffer that uses `ownBytes` may allocate `moreBytes` in one step, which nothing could interrupt.
   * It always may while the other buffers are idle, because waiting would then free nothing.
   */
  mayAllocate(moreBytes: number, ownBytes: number): boolean {
    if (this.#usedBytes - ownBytes < IDLE_RATIO * this.#bytesMax) return true;
    return this.#pressure(moreBytes) < MEMORY_PRESSURE_MAX;
  }

  /** Measures the memory if that is due, which also collects garbage. Call it between the steps of long work. */
  checkMemory(): void {
    this.#pressure();
  }

  get #usedBytes(): number {
    return this.#members.reduce((bytes, member) => bytes + member.usedBytes(), 0);
  }

  /** Adds a buffer, and returns a function that gives its current limit. */
  join(member: BudgetMember): () => number {
    this.#members.push(member);
    return () => {
      const pressure = this.#pressure();
      let leftBytes = this.#bytesMax / pressure;
      for (const other of this.#members) if (other !== member) leftBytes -= other.usedBytes();
      return Math.min(member.bytesMax, Math.max(member.bytesMin / pressure, leftBytes));
    };
  }
}
