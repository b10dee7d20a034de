/**
 * Ranks held messages so that the largest backlog loses first. A reader values its newest messages most, and a user its smallest
 * readers. The rank of a message is the number of bytes that its user needs in order to keep it and all that it values more. Dropping
 * the highest ranks therefore cuts the largest users to one size. A message that several users need has the lowest of their ranks.
 */
import type { Scheduler } from "../../../common/scheduler.js";

/** One filter of a session, a share or a consumer. */
export interface Need {
  readonly row: number;
  /** The reader needs the messages after this position. */
  readonly above: number;
}

const UNNEEDED = Number.POSITIVE_INFINITY;
/** Backlogs within about 1% of each other count as equal, so a user with a million cells needs no sort of them. */
const CLASSES_PER_DOUBLING = 64;

/** Each array has a row of spans for each filter; see `HeldTable`. */
export class BacklogRanks {
  readonly #ends: readonly number[];
  readonly #bytes: Float64Array;
  readonly #ranks: Float64Array;
  /** For the present user: the smallest backlog with which one of its readers keeps each cell, and the cells that have one. */
  readonly #depths: Float64Array;
  #needed: number[] = [];

  constructor(filters: number, ends: readonly number[]) {
    this.#ends = ends;
    this.#bytes = new Float64Array(filters * ends.length);
    this.#ranks = new Float64Array(this.#bytes.length).fill(UNNEEDED);
    this.#depths = this.#ranks.slice();
  }

  /** Adds the spans of a topic to a filter that matches it. All topics come before the first reader. */
  addTopic(row: number, spans: Float64Array): void {
    spans.forEach((bytes, span) => {
      const cell = row * spans.length + span;
      this.#bytes[cell] = (this.#bytes[cell] ?? 0) + bytes;
    });
  }

  /** Adds a reader of the present user. */
  addReader(needs: readonly Need[]): void {
    const spans = this.#ends.length;
    let depth = 0;
    for (let span = spans - 1; span >= 0; span -= 1) {
      const end = this.#ends[span] ?? 0;
      for (const { row, above } of needs) if (above < end) depth += this.#bytes[row * spans + span] ?? 0;
      for (const { row, above } of needs) if (above < end) this.#need(row * spans + span, depth);
    }
  }

  /** After the last reader of a user. Messages that many of its readers need through the same filter count once. */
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

  /** Lowers the ranks of a topic's spans to those of a filter that matches it. */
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
