/**
 * Decides which unread messages to drop when subscribers' backlogs take too much disk space. A subscriber is
 * a session, a shared subscription or a consumer.
 *
 * The user with the most unread data loses messages first, starting with the oldest messages of that user's
 * largest backlog.
 *
 * To achieve that, each message gets a rank: the bytes that its user would still hold when the message is
 * next to be dropped. The highest ranks are dropped first. A message needed by several users gets the lowest
 * of their ranks.
 */
import type { Scheduler } from "../../../common/scheduler.js";

/**
 * Describes which messages a subscriber has yet to read for one topic filter. `row` is the filter's index in
 * the tables of `BacklogRanks`.
 */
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
 * Computes the order in which subscribers' unread messages are dropped when they take too much disk space.
 * The highest rank is dropped first.
 *
 * Messages are ranked in groups. Each array is a matrix of groups, with one row per topic filter and one
 * column per range of message positions.
 */
export class BacklogRanks {
  readonly #ends: readonly number[];
  readonly #bytes: Float64Array;
  readonly #ranks: Float64Array;
  /**
   * Working data for ranking one user's unread messages. For each group of messages, it holds the size in
   * bytes of a subscriber's backlog from that group to the newest message. If several of the user's
   * subscribers need the group, the smallest size is kept. `#needed` lists the indexes in use.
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
   * Updates a topic's eviction ranks for one topic filter that matches it. Messages with a lower rank are
   * kept longer.
   *
   * `spans` holds the topic's rank for each range of message positions, and `row` is the filter's index. Each
   * value in `spans` is replaced by the filter's rank if that is lower.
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
