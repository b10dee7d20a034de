/**
 * Computes the time series of one payload field, which is one line in a chart.
 *
 * Messages are handled page by page. A page's stored summary stands in for its messages if the page lies in
 * one time bucket. All other messages are read, unless the cache has their statistics from an earlier query.
 * Counters and states then take the pages in time order.
 */
import { firstIndex } from "../../../common/search.ts";
import type { CachedLine, CachedPage, CachingContext } from "./cache.ts";
import { CONTEXT_CHANGES, CONTEXT_READINGS_MAX, Counter, type CounterFindings } from "./counter.ts";
import type { CounterOptions } from "./counter-rules.ts";
import { POINTS_MAX } from "./grid.ts";
import { HeldValues, type Silence } from "./held-values.ts";
import { type NeighbourLimits, Neighbours } from "./neighbours.ts";
import { type AggregatedPoint, pointsOf, type SeriesKind, type Shape } from "./points.ts";
import { addTally, type Tally } from "./readings.ts";
import { type PositionRange, type ReadingQuery, readingsIn, type ScannedPage } from "./scan.ts";
import { type LineContext, type LineSource, pause, SourceReader } from "./source.ts";
import { mergePages } from "./summary-merge.ts";
import { type SummarizedPage, summarizedPages } from "./summary-query.ts";
import { isGap, type RunStatistics, type SeriesReading, Steps, type StepsOptions } from "./sums.ts";
import { type OrderLimits, TimeOrder } from "./time-order.ts";

export interface LinePlan extends ReadingQuery, StepsOptions, CounterOptions, Omit<Shape, "endMs"> {
  /**
   * The current time. In a time series of kind "state", a value lasts until the next reading. Such a series
   * extends to this time, or to its last reading if that is later.
   */
  readonly nowMs: number;
}

export interface AggregatedLine {
  readonly stepMs: number;
  readonly points: readonly AggregatedPoint[];
  readonly tally: Tally;
  /** The unit of the points, if the readings have one. */
  readonly unit?: string | undefined;
  /** The resets and glitches in the queried period. Present only for a counter. */
  readonly counter?: CounterFindings | undefined;
  /** The longest time for which a value of a state was held without a reading, if that is long. */
  readonly silence?: Silence | undefined;
}

/**
 * The times of a range of messages. `timestampMs` is when the first was stored, on the cluster's replicated
 * clock. `toMs` is the latest time at which any of them is charted.
 */
interface Extent {
  timestampMs: number;
  toMs: number;
}

const LOOK_BACK_MIN = 1_000;
const LOOK_BACK_MAX = 64_000;
/**
 * The maximum number of page summaries that a query buffers before it processes them. The limit applies
 * separately to the pages before, within and after the queried period.
 */
const PENDING_MAX = 20_000;
/** How many readings from before the queried period each kind of time series needs. */
const NEEDED_BEFORE: Readonly<Record<SeriesKind, NeighbourLimits>> = {
  reading: { readings: 0 },
  state: { readings: 1 },
  counter: { readings: CONTEXT_READINGS_MAX, changes: CONTEXT_CHANGES },
};

/**
 * Aggregates the queried field of all `sources` into the points of one time series. Throws `invalid_request` if
 * there are too many points.
 */
export async function readSeries(
  sources: readonly LineSource[],
  plan: LinePlan,
  around: CachingContext,
  limits?: OrderLimits,
): Promise<AggregatedLine> {
  const line = await new LineReader(sources, plan, around, limits).read();
  const [latest, other] = line.tally.units ?? [];
  // If no reading in the period has a unit, only a counter can combine several from outside it.
  const unit =
    latest !== undefined && (latest.timeMs >= 0 || (other && plan.kind === "counter"))
      ? latest.unit
      : undefined;
  // The unit is known only once all readings have been seen, so a series with several is read again.
  const {
    tally: { units: _, ...tally },
    ...rest
  } =
    unit === undefined || other === undefined
      ? line
      : await new LineReader(
          sources,
          { ...plan, selection: { ...plan.selection, unit } },
          around,
          limits,
        ).read();
  return { ...rest, tally, unit };
}

/** Makes one pass over the readings of a time series. */
export class LineReader {
  readonly #readers: readonly SourceReader[];
  readonly #cached: ReadonlyMap<SourceReader, CachedLine | undefined>;
  readonly #plan: LinePlan;
  readonly #around: LineContext;
  readonly #steps: Steps;
  readonly #tally: Tally = {};
  readonly #order: TimeOrder;
  readonly #before: Neighbours;
  readonly #after: Neighbours;
  /**
   * The summarized pages that have yet to be added. An automatic bucket width grows as more pages are seen,
   * so waiting lets more of them fit in one bucket.
   */
  readonly #pending: { readonly reader: SourceReader; readonly page: SummarizedPage }[] = [];

  /** Creates a reader for one time series, which combines the readings of all `sources`. */
  constructor(sources: readonly LineSource[], plan: LinePlan, around: CachingContext, limits?: OrderLimits) {
    const query = { ...plan, selection: { ...plan.selection, hasGaps: plan.kind !== "reading" } };
    this.#readers = sources.map((source) => new SourceReader(source, query, around));
    this.#cached = new Map(this.#readers.map((it) => [it, around.cache?.open(it, plan, around)]));
    this.#plan = plan;
    this.#around = around;
    this.#steps = new Steps(plan);
    this.#order = new TimeOrder(around, limits);
    this.#before = new Neighbours("before", NEEDED_BEFORE[plan.kind]);
    this.#after = new Neighbours("after", plan.kind === "counter" ? NEEDED_BEFORE.counter : { readings: 0 });
  }

  async read(): Promise<AggregatedLine> {
    try {
      return await this.#aggregate();
    } finally {
      // Save the pages even if the client has given up, so that its next attempt gets further.
      for (const cached of this.#cached.values()) cached?.close();
    }
  }

  async #aggregate(): Promise<AggregatedLine> {
    const plan = this.#plan;
    const steps = this.#steps;
    for (const reader of this.#readers)
      for (const range of this.#withoutDistantFiles(reader)) await this.#cover(reader, range);
    for (const reader of this.#readers) if (reader.source.looksBack) await this.#lookBack(reader);
    await this.#before.complete();
    const prior = this.#before.readings.find((reading) => !isGap(reading)) ?? null;
    const endMs = Math.min(plan.beforeMs, Math.max(plan.nowMs, steps.lastMs));
    if (plan.kind === "state") this.#widenForState(prior, endMs);
    if (plan.kind === "counter") await this.#widenForCounter(prior);
    await this.#addPending();
    const held = plan.kind === "state" ? new HeldValues(steps, prior, plan) : undefined;
    if (held !== undefined) await this.#order.replay(held);
    const carried = prior && { ...prior, endedMs: held?.priorEndedMs ?? endMs };
    const counter = plan.kind === "counter" ? await this.#addIncreases() : undefined;
    const points: AggregatedPoint[] = [];
    for (const point of pointsOf(steps.inOrder(), carried, steps.grid, { ...plan, endMs })) {
      if (points.push(point) > POINTS_MAX) steps.assertFew();
      await pause(this.#around);
    }
    return { stepMs: steps.grid.step.ms, points, tally: this.#tally, counter, silence: held?.finish(endMs) };
  }

  /**
   * Extends a chart of a state, such as on/off, to the times before its first reading and after its last. A
   * state stays valid for a while after it is reported. For example, "on" at 08:50 can fill the start of a
   * chart that begins at 09:00. The chart is never extended past `endMs`.
   */
  #widenForState(prior: SeriesReading | null, endMs: number): void {
    const { sinceMs, holdMs } = this.#plan;
    const { firstMs, lastMs } = this.#steps;
    const priorMs = prior?.timeMs ?? Number.NEGATIVE_INFINITY;
    const fromMs = prior !== null && priorMs + holdMs > sinceMs ? sinceMs : firstMs;
    if (fromMs < endMs) this.#steps.widen(fromMs, Math.min(endMs, Math.max(priorMs, lastMs) + holdMs) - 1);
  }

  /** Extends a chart of a counter to each end of the period that an increase may cross. */
  async #widenForCounter(prior: SeriesReading | null): Promise<void> {
    const { sinceMs, beforeMs } = this.#plan;
    await this.#after.complete();
    const continues = !this.#after.readings.every(isGap);
    this.#steps.widen(
      prior === null ? this.#steps.firstMs : sinceMs,
      continues ? beforeMs - 1 : this.#steps.lastMs,
    );
  }

  /**
   * Returns a source's positions, except those of summary files that lie outside the queried period. A chart
   * of today thus does not open the summaries of years of imported readings.
   */
  #withoutDistantFiles(reader: SourceReader): PositionRange[] {
    const { source, query } = reader;
    const ranges: PositionRange[] = [];
    let { after } = source;
    for (const file of query.selection.time === null ? (source.index?.summaries ?? []) : []) {
      if (file.after < after || file.through > source.through || file.ownTimes === null) continue;
      if (!this.#deferIfOutside(file.ownTimes, () => this.#cover(reader, file))) continue;
      ranges.push({ after, through: file.after });
      after = file.through;
    }
    return [...ranges, { after, through: source.through }].filter((range) => range.after < range.through);
  }

  /**
   * Returns whether the messages that span `times` all lie outside the queried period. If so, `read` is
   * saved, and called later only if a counter or state needs the readings next to the period.
   */
  #deferIfOutside(times: Pick<SummarizedPage, "fromMs" | "toMs">, read: () => Promise<unknown>): boolean {
    if (times.toMs < this.#plan.sinceMs) this.#before.defer(times.toMs, read);
    else if (times.fromMs >= this.#plan.beforeMs) this.#after.defer(times.fromMs, read);
    else return false;
    return true;
  }

  /**
   * Reads backwards through the messages that were stored before the queried period, while they can affect
   * the time series. Some of them have the last values before the period. Others may carry a device's
   * timestamp that falls within it.
   */
  async #lookBack(reader: SourceReader): Promise<void> {
    const { kind, sinceMs, holdMs } = this.#plan;
    for (let through = reader.source.after, count = 1; through > 0;) {
      const after = await reader.source.startOfLast(count, through);
      const { timestampMs, toMs } = await this.#cover(reader, { after, through });
      if (!Number.isFinite(timestampMs)) return;
      await this.#before.complete();
      const storedMs = this.#around.dates.dateOf(timestampMs);
      // `isPlain` means that the message just read carries no timestamp of its own, and is charted at the
      // time it was stored. The topic's older messages are then assumed to be alike, so none of them can fall
      // within the queried period.
      const isPlain = !Array.isArray(reader.query.selection.time) && toMs === storedMs;
      const isPast = count === 1 ? isPlain : toMs < sinceMs;
      const hasPrior =
        kind === "reading" ||
        (this.#before.farthestMs ?? 0) >= storedMs ||
        (kind === "state" && storedMs + holdMs <= sinceMs);
      if (isPast && hasPrior) return;
      through = after;
      count = Math.min(LOOK_BACK_MAX, Math.max(LOOK_BACK_MIN, 2 * count));
    }
  }

  /** Adds a range of a topic's messages to the time series, from their summaries where possible. */
  async #cover(reader: SourceReader, range: PositionRange): Promise<Extent> {
    const extent = { timestampMs: Number.POSITIVE_INFINITY, toMs: 0 };
    const unread: PositionRange[] = [];
    const { sinceMs, beforeMs } = this.#plan;
    // Pages outside the period are not merged, because only their nearest few readings may be needed.
    const endOf = (fromMs: number): number =>
      fromMs < sinceMs || fromMs >= beforeMs ? fromMs : Math.min(beforeMs, this.#steps.endOf(fromMs));
    let { after } = range;
    const isCached = (some: PositionRange): boolean => this.#cached.get(reader)?.covers(some) === true;
    for await (const pages of summarizedPages(reader, range, this.#around, isCached)) {
      for (const page of mergePages(pages, this.#plan, endOf)) {
        if (!this.#takeSummary(reader, page)) continue;
        extend(extent, page);
        if (after < page.after) unread.push({ after, through: page.after });
        after = page.through;
      }
      if (this.#pending.length >= PENDING_MAX) await this.#addPending();
      for (const side of [this.#before, this.#after])
        if (side.deferredCount >= PENDING_MAX) await side.complete();
      await pause(this.#around);
    }
    await this.#scan(reader, [...unread, { after, through: range.through }], extent);
    return extent;
  }

  /** Uses a page's stored summary in place of its messages. Returns false if they must be read instead. */
  #takeSummary(reader: SourceReader, page: SummarizedPage): boolean {
    const { kind, sinceMs, beforeMs, holdMs } = this.#plan;
    const { after, through, run } = page;
    const isEmpty = run === null && page.gapBefore === undefined;
    const read = async (): Promise<unknown> => !isEmpty && this.#read(reader, [{ after, through }]);
    if (this.#deferIfOutside(page, read)) return true;
    if (run === undefined || page.fromMs < sinceMs || page.toMs >= beforeMs) return false;
    if (kind === "state" && run !== null && run.gapMs > holdMs) return false;
    if (run !== null) this.#steps.widen(run.first.timeMs, run.last.timeMs);
    this.#pending.push({ reader, page });
    return true;
  }

  /** Adds the pending summaries that lie in one time bucket, and reads the pages of the others. */
  async #addPending(): Promise<void> {
    const pending = this.#pending.splice(0);
    for (const reader of this.#readers) {
      const unread: { after: number; through: number }[] = [];
      for (const { page } of pending.filter((it) => it.reader === reader)) {
        const { after, through, gapBefore, run, gapAfter, tally } = page;
        const runs = [gapBefore, run ?? undefined, gapAfter].filter((it) => it !== undefined);
        const previous = unread.at(-1);
        if (!run || this.#fitsOneStep(run)) this.#add(reader, page, runs, tally);
        else if (previous?.through === after) previous.through = through;
        else unread.push({ after, through });
        if (this.#around.scheduler.isDue()) await pause(this.#around);
      }
      await this.#scan(reader, unread);
    }
  }

  /** Returns whether all values of a run lie in one time bucket. Gaps belong to no bucket. */
  #fitsOneStep({ count, first, last }: RunStatistics): boolean {
    return count === 0 || last.timeMs < this.#steps.endOf(first.timeMs);
  }

  /**
   * Adds the messages in `ranges` to the time series without their summaries, and extends `extent` by their
   * times. Those that are not in the cache are read, and added to it.
   */
  async #scan(reader: SourceReader, ranges: readonly PositionRange[], extent?: Extent): Promise<void> {
    const cached = this.#cached.get(reader);
    const known = ranges.map((range) => cached?.within(range) ?? []);
    // An automatic bucket width must first grow to what it was when the pages were cached.
    for (const page of known.flat())
      if (page.fromMs >= this.#plan.sinceMs && page.toMs < this.#plan.beforeMs)
        this.#widenFor(page.runs ?? []);
    const unread: PositionRange[] = [];
    for (const [at, range] of ranges.entries()) {
      let { after } = range;
      for (const page of known[at] ?? []) {
        if (this.#around.scheduler.isDue()) await pause(this.#around);
        if (!this.#takeCached(reader, page)) continue;
        cached?.keep(page);
        if (extent !== undefined) extend(extent, page);
        unread.push({ after, through: page.after });
        after = page.through;
      }
      unread.push({ after, through: range.through });
    }
    await this.#read(reader, unread, (page, runs) => {
      cached?.add(page, runs);
      if (extent !== undefined) extend(extent, page);
    });
  }

  #widenFor(runs: readonly RunStatistics[]): void {
    const first = runs.find(({ count }) => count > 0)?.first;
    const last = runs.findLast(({ count }) => count > 0)?.last;
    if (first && last) this.#steps.widen(first.timeMs, last.timeMs);
  }

  /** Uses a cached page in place of its messages. Returns false if they must be read instead. */
  #takeCached(reader: SourceReader, page: CachedPage): boolean {
    if (this.#deferIfOutside(page, () => this.#read(reader, [page]))) return true;
    if (!page.runs?.every((run) => this.#fitsOneStep(run))) return false;
    this.#add(reader, page, page.runs, page.tally);
    return true;
  }

  /** Reads the messages in `ranges`, and adds them to the time series. */
  async #read(
    reader: SourceReader,
    ranges: readonly PositionRange[],
    onPage?: (page: ScannedPage, runs: readonly RunStatistics[]) => void,
  ): Promise<void> {
    const { sinceMs, beforeMs } = this.#plan;
    for await (const page of reader.pages(ranges)) {
      const readings = readingsIn(page);
      const start = firstIndex(readings, ({ timeMs }) => timeMs >= sinceMs);
      this.#before.add(readings.splice(0, start));
      this.#after.add(readings.splice(firstIndex(readings, ({ timeMs }) => timeMs >= beforeMs)));
      const first = readings.find((reading) => !isGap(reading));
      const last = readings.findLast((reading) => !isGap(reading));
      if (first && last) this.#steps.widen(first.timeMs, last.timeMs);
      const runs = this.#steps.fold(readings);
      this.#add(reader, page, runs, page.tally);
      onPage?.(page, runs);
    }
  }

  #add(reader: SourceReader, page: PositionRange, runs: readonly RunStatistics[], tally: Tally): void {
    this.#steps.add(runs);
    if (this.#plan.kind !== "reading")
      this.#order.add(reader, page, runs, (tally.skipped?.count ?? 0) + (tally.otherUnits?.count ?? 0));
    addTally(this.#tally, tally);
  }

  /** Computes how much a counter rose in each time bucket. */
  async #addIncreases(): Promise<CounterFindings> {
    const { sinceMs, beforeMs } = this.#plan;
    const counter = new Counter(this.#plan, (increase) =>
      this.#steps.addIncrease(increase, sinceMs, beforeMs),
    );
    const add = ({ timeMs, value }: SeriesReading): void => counter.add(timeMs, value);
    const skip = (run: RunStatistics): boolean => counter.skip(run);
    await this.#order.feed({ add }, this.#before.readings.toReversed());
    await this.#order.replay({ add, skip });
    await this.#order.feed({ add }, this.#after.readings);
    return counter.finish();
  }
}

function extend(extent: Extent, { timestampMs, toMs }: Extent): void {
  extent.timestampMs = Math.min(extent.timestampMs, timestampMs);
  extent.toMs = Math.max(extent.toMs, toMs);
}
