/**
 * Decides which unread messages to drop when subscribers' backlogs take too much disk space. A subscriber is
 * a session, a shared subscription or a consumer.
 *
 * The user with the most unread data loses messages first, starting with the oldest messages of that user's
 * largest backlog.
 *
 * The order is expressed as a rank in bytes, and the highest rank is dropped first. For example, in a user's
 * only backlog of three 1 KB messages, the oldest has rank 3 KB and the newest 1 KB. A message needed by
 * several users gets the lowest of their ranks.
 */
import type { Scheduler } from "../../../common/scheduler.ts";

/**
 * One topic filter on which a subscriber has unread messages. `row` is the number that identifies the filter
 * in `BacklogRanks`.
 */
export interface Need {
  readonly row: number;
  /**
   * The subscriber's read position in the message stream. It has yet to receive the matching messages after
   * it.
   */
  readonly above: number;
}

const UNNEEDED = Number.POSITIVE_INFINITY;
/**
 * The precision with which backlog sizes are compared when choosing unread messages to drop. Sizes are
 * rounded on a logarithmic scale with this many steps per doubling, or about 1% per step. Only the distinct
 * rounded sizes need sorting, instead of up to a million exact ones per user.
 */
const CLASSES_PER_DOUBLING = 64;

/**
 * Decides which unread messages to drop first when subscribers' backlogs take too much disk space. The oldest
 * messages of the user with the most unread data get the highest rank, and are dropped first.
 *
 * For example, if a user's only subscriber is 10 MB behind, its oldest unread messages have a rank of about
 * 10 million, and newer ones have lower ranks.
 */
export class BacklogRanks {
  readonly #ends: readonly number[];
  readonly #bytes: Float64Array;
  readonly #ranks: Float64Array;
  /**
   * Scratch space for choosing which of one user's unread messages to drop first. For each range of messages,
   * it holds how many bytes from the newest end of a subscriber's backlog the range begins. The ranges
   * furthest back are dropped first. A range that is in several backlogs gets the smallest of its distances.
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
   * Adds one topic's unread bytes to the totals of a topic filter that matches it. `row` is the filter's
   * number. The message stream is divided into ranges, and `spans[i]` is the topic's bytes in range `i`. Add
   * all topics before calling `addReader`.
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
   * Computes the order in which one user's unread messages are dropped. Call this after `addReader` has been
   * called for each of that user's subscribers. If several of them wait for a message through the same topic
   * filter, its size counts against the user only once.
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
   * Gives a topic's unread messages the protection that the subscribers of one topic filter are entitled to.
   * Call it for every filter that matches the topic, with the filter's index as `row`.
   *
   * `spans` has a number for each range of the topic's messages, and the ranges with the highest numbers are
   * dropped first when disk space is short. This method lowers those numbers in place.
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
