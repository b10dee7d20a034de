/**
 * Ranks the messages that are held for readers (sessions, shared subscriptions and consumers), so that the
 * largest backlog is trimmed first.
 *
 * Within a reader, newer messages have priority. Within a user, readers with smaller backlogs have priority.
 * A message's rank is the number of bytes that its user needs to keep that message and everything with higher
 * priority. Dropping the highest ranks therefore trims the largest users to the same size. A message needed
 * by several users gets the lowest of their ranks.
 */
import type { Scheduler } from "../../../common/scheduler.js";

/** The messages that a session, shared subscription or consumer still needs for one of its filters. */
export interface Need {
  readonly row: number;
  /** The reader needs the messages after this position. */
  readonly above: number;
}

const UNNEEDED = Number.POSITIVE_INFINITY;
/**
 * The number of size buckets per doubling of a backlog. Backlogs within about 1% of each other share a
 * bucket, which avoids sorting up to a million entries per user.
 */
const CLASSES_PER_DOUBLING = 64;

/**
 * Computes the eviction ranks of held messages. Each array is a matrix with one row per filter and one column
 * per span (range of positions). See `HeldTable`.
 */
export class BacklogRanks {
  readonly #ends: readonly number[];
  readonly #bytes: Float64Array;
  readonly #ranks: Float64Array;
  /**
   * For the user being processed, the smallest backlog in bytes at which one of its readers keeps each matrix
   * cell. `#needed` lists the cells that have a value.
   */
  readonly #depths: Float64Array;
  #needed: number[] = [];

  constructor(filters: number, ends: readonly number[]) {
    this.#ends = ends;
    this.#bytes = new Float64Array(filters * ends.length);
    this.#ranks = new Float64Array(this.#bytes.length).fill(UNNEEDED);
    this.#depths = this.#ranks.slice();
  }

  /**
   * Adds a topic's bytes per span to the row of a matching filter. All topics must be added before any
   * reader.
   */
  addTopic(row: number, spans: Float64Array): void {
    spans.forEach((bytes, span) => {
      const cell = row * spans.length + span;
      this.#bytes[cell] = (this.#bytes[cell] ?? 0) + bytes;
    });
  }

  /** Adds the backlog of one session, shared subscription or consumer of the user being processed. */
  addReader(needs: readonly Need[]): void {
    const spans = this.#ends.length;
    let depth = 0;
    for (let span = spans - 1; span >= 0; span -= 1) {
      const end = this.#ends[span] ?? 0;
      for (const { row, above } of needs) if (above < end) depth += this.#bytes[row * spans + span] ?? 0;
      for (const { row, above } of needs) if (above < end) this.#need(row * spans + span, depth);
    }
  }

  /**
   * Computes the current user's ranks, after all its readers have been added. Messages that several of its
   * readers need through the same filter are counted once.
   */
  async endUser(scheduler: Scheduler): Promise<void> {
    const classOf = (cell: number): number =>
      Math.round(CLASSES_PER_DOUBLING * Math.log2(this.#depths[cell] ?? 1));
    const sums = new Map<number, number>();
    for (const cell of this.#needed) {
      const size = classOf(cell);
      sums.set(size, (sums.get(size) ?? 0) + (this.#bytes[cell] ?? 0));
      if (scheduler.isDue()) await scheduler.nextTurn();
    }
    let total = 0;
    for (const [size, bytes] of [...sums].sort(([one], [other]) => one - other)) {
      total += bytes;
      sums.set(size, total);
    }
    for (const cell of this.#needed) {
      this.#ranks[cell] = Math.min(this.#ranks[cell] ?? UNNEEDED, sums.get(classOf(cell)) ?? 0);
      this.#depths[cell] = UNNEEDED;
      if (scheduler.isDue()) await scheduler.nextTurn();
    }
    this.#needed = [];
  }

  /**
   * Sets each of a topic's ranks in `spans` to the minimum of itself and the rank in the matching filter's
   * `row`.
   */
  lowerTo(row: number, spans: Float64Array): void {
    spans.forEach((rank, span) => {
      spans[span] = Math.min(rank, this.#ranks[row * spans.length + span] ?? UNNEEDED);
    });
  }

  #need(cell: number, depth: number): void {
    const before = this.#depths[cell] ?? UNNEEDED;
    if (this.#bytes[cell] === 0 || depth >= before) return;
    if (before === UNNEEDED) this.#needed.push(cell);
    this.#depths[cell] = depth;
  }
}
