/**
 * Replays the pages of a time series in time order, for the figures that depend on that order: a counter's
 * increase and a state's duration.
 *
 * Devices can send their own timestamps, so pages may overlap in time. Those pages are read again and their
 * readings merged. For the other pages, the statistics are usually enough.
 */
import { firstIndex } from "../../../common/search.ts";
import { invalid } from "../../base/errors.ts";
import type { ReadingContext } from "./readings.ts";
import { type PositionRange, readingsIn } from "./scan.ts";
import { pause, type SourceReader } from "./source.ts";
import { byTime, type RunStatistics, type SeriesReading } from "./sums.ts";

export interface OrderedConsumer {
  add(reading: SeriesReading): void;
  /**
   * Processes consecutive readings of one time bucket using only their statistics. Returns false if that is
   * not enough, and the caller must then pass each reading to `add`.
   */
  skip(run: RunStatistics): boolean;
}

export interface OrderLimits {
  /** How many `RunStatistics` a query keeps in memory. Further pages must be read from disk again. */
  readonly runs: number;
  /** How many out-of-order readings are buffered for sorting. Any more need another pass over the pages. */
  readonly waiting: number;
}

/** A page of messages, with the earliest and the latest of its readings in the queried period. */
interface Span extends PositionRange {
  readonly reader: SourceReader;
  readonly first: SeriesReading;
  readonly last: SeriesReading;
  readonly count: number;
  /** The statistics of the readings for each time bucket, or `null` if they were not kept. */
  readonly runs: readonly RunStatistics[] | null;
}

const ORDER_LIMITS: OrderLimits = { runs: 40_000, waiting: 100_000 };
/**
 * The maximum number of passes over a topic's messages to sort their readings by time. It bounds the cost of
 * a query, because each pass may read every message.
 */
const PASSES_MAX = 32;
/** The number of readings up to which adjacent pages without statistics are merged, to save memory. */
const SPAN_READINGS_MAX = 4_000;
const READ_AHEAD_MAX = 16_000;
const READINGS_PER_TURN = 1_000;

export class TimeOrder {
  readonly #around: ReadingContext;
  readonly #limits: OrderLimits;
  readonly #spans: Span[] = [];
  #runs = 0;
  readonly #readAhead = new Map<Span, SeriesReading[]>();
  /**
   * The number of consecutive readings that had to be read from disk. It sets the size of the read-ahead,
   * which therefore grows while the pages' statistics cannot be used.
   */
  #streak = 0;

  constructor(around: ReadingContext, limits: OrderLimits = ORDER_LIMITS) {
    this.#around = around;
    this.#limits = limits;
  }

  /**
   * Registers a page. `runs` are the statistics of its readings for each time bucket, in time order. It has
   * at most `gaps` readings without a value.
   */
  add(
    reader: SourceReader,
    { after, through }: PositionRange,
    runs: readonly RunStatistics[],
    gaps: number,
  ): void {
    const first = runs[0]?.first;
    const last = runs.at(-1)?.last;
    if (first === undefined || last === undefined) return;
    const count = runs.reduce((sum, run) => sum + run.count, gaps);
    this.#runs += runs.length;
    const kept = this.#runs > this.#limits.runs ? null : runs;
    const previous = this.#spans.at(-1);
    const isAdjacent = previous?.runs === null && previous.reader === reader && previous.through === after;
    if (isAdjacent && previous.count < SPAN_READINGS_MAX && byTime(previous.last, first) < 0)
      this.#spans.splice(-1, 1, { ...previous, through, last, count: previous.count + count });
    else this.#spans.push({ reader, after, through, first, last, count, runs: kept });
  }

  /** Gives all readings to `consumer` in time order. Throws `invalid_request` if they are too disordered. */
  async replay(consumer: OrderedConsumer): Promise<void> {
    let from = this.#spans.sort((a, b) => byTime(a.first, b.first))[0]?.first;
    for (let passes = 0; from !== undefined; passes += 1) {
      if (passes === PASSES_MAX)
        throw invalid(
          "too many readings of this range are out of order with each other: ask for a shorter range, or import them sorted by time",
        );
      from = await this.#pass(consumer, from);
    }
  }

  /** Replays the readings from `from` on. Returns the first that did not fit in memory, if there is one. */
  async #pass(consumer: OrderedConsumer, from: SeriesReading): Promise<SeriesReading | undefined> {
    const spans = this.#spans.filter(({ last }) => !precedes(last, from));
    let end: SeriesReading | undefined;
    let waiting: SeriesReading[] = [];
    for (const [at, span] of spans.entries()) {
      if (!precedes(span.first, end)) break;
      const next = spans[at + 1]?.first;
      const isAlone =
        !precedes(span.first, from) && [waiting[0], next, end].every((other) => precedes(span.last, other));
      const unread =
        isAlone && span.runs !== null ? span.runs.find((run) => !consumer.skip(run))?.first : from;
      if (unread === undefined) this.#streak = 0;
      else {
        const readings = await this.#read(span, spans, at);
        const wanted = readings.filter((reading) => !precedes(reading, unread) && precedes(reading, end));
        waiting = waiting.concat(wanted).sort(byTime);
      }
      const ready = firstIndex(waiting, (reading) => !precedes(reading, next));
      await this.feed(consumer, waiting.splice(0, ready));
      end = waiting.splice(this.#limits.waiting)[0] ?? end;
    }
    return end;
  }

  /** Gives sorted readings to `consumer`, and lets other work run in between. */
  async feed(consumer: Pick<OrderedConsumer, "add">, readings: readonly SeriesReading[]): Promise<void> {
    for (let at = 0; at <= readings.length; at += READINGS_PER_TURN) {
      for (const reading of readings.slice(at, at + READINGS_PER_TURN)) consumer.add(reading);
      await pause(this.#around);
    }
  }

  /**
   * Returns the readings of `span`, which is `spans[at]`. If many pages in a row had to be read, the next
   * ones are read with it, which makes it worth using the worker thread.
   */
  async #read(span: Span, spans: readonly Span[], at: number): Promise<SeriesReading[]> {
    if (!this.#readAhead.has(span)) {
      this.#readAhead.clear();
      let left = Math.min(this.#streak, READ_AHEAD_MAX);
      let end = at;
      while (end < spans.length && left >= 0) left -= spans[end++]?.count ?? 0;
      const batch = spans.slice(at, end).sort((a, b) => a.after - b.after);
      for (const reader of new Set(batch.map((it) => it.reader))) {
        const own = batch.filter((it) => it.reader === reader);
        for (const it of own) this.#readAhead.set(it, []);
        for await (const page of reader.pages(own)) {
          const owner = own[firstIndex(own, ({ through }) => through > page.after)];
          if (owner !== undefined) this.#readAhead.get(owner)?.push(...readingsIn(page));
        }
      }
    }
    this.#streak += span.count;
    const readings = this.#readAhead.get(span) ?? [];
    return readings.filter((reading) => !precedes(reading, span.first) && !precedes(span.last, reading));
  }
}

/** Returns whether `reading` comes before `other` in time order, or there is no other. */
function precedes(reading: SeriesReading, other: SeriesReading | undefined): boolean {
  return other === undefined || byTime(reading, other) < 0;
}
