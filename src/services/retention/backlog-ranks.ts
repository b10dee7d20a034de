/**
 * Decides which unread messages to drop when subscribers' backlogs take too much disk space, so that the
 * largest backlog is trimmed first. A subscriber is a session, a shared subscription or a consumer.
 *
 * Each user's messages are ordered by priority. Within one backlog, newer messages come first. Among a user's
 * backlogs, smaller ones come first. A message's rank is the total size of that user's messages up to and
 * including it.
 *
 * The highest ranks are dropped first, which trims the largest users to the same size. A message needed by
 * several users gets the lowest of their ranks.
 */
import type { Scheduler } from "../../../common/scheduler.js";

/** A subscriber's unread messages for one topic filter. `row` identifies the filter in `BacklogRanks`. */
export interface Need {
  readonly row: number;
  /** The subscriber has yet to receive the messages after this position. */
  readonly above: number;
}

const UNNEEDED = Number.POSITIVE_INFINITY;
/**
 * Backlog sizes are grouped into logarithmic buckets, with this many buckets between one size and its double.
 * Sizes within about 1% of each other count as equal, which avoids sorting up to a million entries per user.
 */
const CLASSES_PER_DOUBLING = 64;

/**
 * Ranks the messages that are kept only because subscribers have not read them. The highest ranks are evicted
 * first. Messages are ranked in groups: each array is a matrix with one row per topic filter and one column
 * per range of message positions. See `HeldTable`.
 */
export class BacklogRanks {
  readonly #ends: readonly number[];
  readonly #bytes: Float64Array;
  readonly #ranks: Float64Array;
  /**
   * For each group of messages, how far back it lies in a subscriber's backlog, in bytes from the newest
   * message. It covers only the user being ranked, and holds the minimum over that user's subscribers.
   * `#needed` lists the indexes that have a value.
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
   * Adds the size of a topic's unread messages to the totals of a filter that matches it. `row` identifies
   * the filter, and `spans` has the topic's bytes in each range of positions. Add all topics before calling
   * `addReader`.
   */
  addTopic(row: number, spans: Float64Array): void {
    spans.forEach((bytes, span) => {
      const cell = row * spans.length + span;
      this.#bytes[cell] = (this.#bytes[cell] ?? 0) + bytes;
    });
  }

  /**
   * Records the unread messages of one session, shared subscription or consumer. Call this for each that
   * belongs to one user, and then call `endUser`.
   */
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
   * Computes the eviction order of one user's unread messages, after `addReader` has been called for each of
   * its subscribers. Messages that several of them need through the same filter are counted once.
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
   * Merges the eviction ranks of a filter into those of a topic that it matches. `row` identifies the filter,
   * and `spans` has the topic's rank for each range of positions. The lower rank wins, which keeps the
   * messages longer.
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
