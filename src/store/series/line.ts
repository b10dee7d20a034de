/**
 * Computes the time series of one payload field of one topic, which is one line in a chart.
 *
 * Messages are read page by page. Each page is aggregated into time buckets, and the results are merged.
 * Devices can send their own timestamps, so two pages may overlap in time. Only the buckets affected by such
 * an overlap are computed again, from their messages sorted by time.
 */
import { firstIndex } from "../../../common/search.js";
import { JangadaError } from "../../base/errors.js";
import { POINTS_MAX } from "./grid.js";
import { type AggregatedPoint, pointsOf, type Shape } from "./points.js";
import {
  addTo,
  CAUSES,
  later,
  type ReadingContext,
  type ReadingSelection,
  readingsOf,
  type SeriesTimeRange,
  type Tally,
} from "./readings.js";
import { type CachedAggregates, type CachedRun, PARTS_MAX, type RunCache } from "./run-cache.js";
import { type AggregatedPage, aggregatePage, type ScanPlan, type SeriesPage } from "./scan.js";
import { byTime, type SeriesReading, Steps, type StepsOptions } from "./sums.js";

/** Provides one topic's messages, including expired ones, to a time series query. */
export interface LineSource {
  readonly topicId: number;
  /**
   * Reads the next page of the topic's messages above the position `after` and up to `through`, and passes it
   * to `use`. The page counts against the node's memory limit until `use` has finished.
   */
  page<Result>(after: number, through: number, use: (page: SeriesPage) => Promise<Result>): Promise<Result>;
  /**
   * Aggregates the topic's next messages after the position `after` into time buckets, in a worker thread.
   * Returns one result per page of messages. Returns an empty array if there are too few to justify the
   * thread, and the caller then reads them with `page`.
   */
  scan(after: number, through: number, plan: Omit<ScanPlan, "dates">): Promise<readonly AggregatedPage[]>;
  /**
   * Returns the position after which to read in order to get the topic's last `count` messages up to the
   * position `through`.
   */
  startOfLast(count: number, through: number): Promise<number>;
  /** Whether a message above `after` and up to `through` has been removed. */
  hasLost(after: number, through: number): boolean;
}

export interface LinePlan extends SeriesTimeRange, StepsOptions, Omit<Shape, "endMs"> {
  readonly selection: ReadingSelection;
  /**
   * The stream position after which the messages for this time series begin. They end at `through`. If
   * `looksBack` is set, earlier messages are also read as needed, for example to find a counter's value
   * before the first point.
   */
  readonly after: number;
  readonly through: number;
  readonly looksBack: boolean;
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
}

/**
 * A range of stream positions whose messages contribute values to a time series query. `firstMs` and `lastMs`
 * are the earliest and latest timestamp of those values.
 */
interface Stretch {
  readonly after: number;
  readonly through: number;
  readonly firstMs: number;
  readonly lastMs: number;
}

/**
 * The aggregates of a time series query's last page of messages are cached only if it has at least this many
 * messages. Otherwise every refresh of a chart would add a tiny cache entry.
 */
const RUN_MESSAGES_MIN = 500;
const LOOK_BACK_MIN = 1_000;
const LOOK_BACK_MAX = 64_000;
/**
 * The maximum number of out-of-order readings that are buffered in memory until earlier readings have been
 * read.
 */
const WAITING_MAX = 100_000;

export class LineReader {
  readonly #source: LineSource;
  readonly #plan: LinePlan;
  readonly #around: ReadingContext;
  readonly #cache: RunCache;
  readonly #key: string;
  readonly #partKey: string;
  readonly #steps: Steps;
  readonly #tally: Tally = {};
  readonly #stretches: Stretch[] = [];
  /**
   * Cached aggregates that cannot be used yet, because their time buckets are wider than this query's. An
   * automatic bucket width grows as more data is read, so they are checked again at the end.
   */
  readonly #coarse: { readonly run: CachedRun; readonly part: CachedAggregates }[] = [];
  #prior: SeriesReading | null = null;

  constructor(source: LineSource, plan: LinePlan, around: ReadingContext, cache: RunCache) {
    this.#source = source;
    this.#plan = plan;
    this.#around = around;
    this.#cache = cache;
    this.#key = JSON.stringify([source.topicId, plan.selection, plan.local.zone?.name]);
    this.#partKey = JSON.stringify([plan.step, plan.holdMs]);
    this.#steps = new Steps(plan);
  }

  /**
   * Reads the topic's messages and aggregates the queried field into the points of a time series. Throws
   * `invalid_request` if there are too many points.
   */
  async read(): Promise<AggregatedLine> {
    const plan = this.#plan;
    const steps = this.#steps;
    this.#cache.touch(this.#key);
    await this.#cover(plan.after, plan.through);
    if (plan.looksBack) await this.#lookBack();
    const endMs = Math.min(plan.beforeMs, Math.max(plan.nowMs, steps.lastMs));
    if (plan.kind === "state") this.#widenForState(endMs);
    for (const { run, part } of this.#coarse.splice(0)) {
      if (part.stepMs <= steps.grid.step.ms) this.#add(run, part);
      else await this.#readAll(run.after, run.through, "all");
    }
    if (plan.kind !== "reading") await this.#unmix();
    const points: AggregatedPoint[] = [];
    for (const point of pointsOf(steps.inOrder(), this.#prior, steps.grid, { ...plan, endMs })) {
      if (points.push(point) > POINTS_MAX) steps.assertFew();
      await this.#pause();
    }
    return { stepMs: steps.grid.step.ms, points, tally: this.#tally };
  }

  /**
   * Extends a chart of a state, such as on/off, to the times before its first reading and after its last. A
   * state stays valid for a while after it is reported. For example, "on" at 08:50 can fill the start of a
   * chart that begins at 09:00. The chart is never extended past `endMs`.
   */
  #widenForState(endMs: number): void {
    const { sinceMs, holdMs } = this.#plan;
    const { firstMs, lastMs } = this.#steps;
    const priorMs = this.#prior?.timeMs ?? Number.NEGATIVE_INFINITY;
    const fromMs = this.#prior !== null && priorMs + holdMs > sinceMs ? sinceMs : firstMs;
    if (fromMs < endMs) this.#steps.widen(fromMs, Math.min(endMs, Math.max(priorMs, lastMs) + holdMs) - 1);
  }

  /**
   * Reads backwards through the messages that were stored before the queried period, while they can affect
   * the time series. One of them has the last value before the period. Others may carry a device's timestamp
   * that falls within it.
   */
  async #lookBack(): Promise<void> {
    const { kind, sinceMs, holdMs, selection } = this.#plan;
    for (let through = this.#plan.after, count = 1; through > 0; ) {
      const after = await this.#source.startOfLast(count, through);
      const runs = await this.#cover(after, through);
      const storedMs = runs[0]?.times[0]?.[1];
      if (storedMs === undefined) return;
      // `isPlain` means that the message just read carries no timestamp of its own, and is charted at the
      // time it was stored. The topic's older messages are then assumed to be alike, so none of them can fall
      // within the queried period.
      const isPlain = !Array.isArray(selection.time) && runs[0]?.toMs === storedMs;
      const isPast = count === 1 ? isPlain : runs.every(({ toMs }) => toMs < sinceMs);
      const hasPrior =
        kind === "reading" ||
        (this.#prior?.timeMs ?? 0) >= storedMs ||
        (kind === "state" && storedMs + holdMs <= sinceMs);
      if (isPast && hasPrior) return;
      through = after;
      count = Math.min(LOOK_BACK_MAX, Math.max(LOOK_BACK_MIN, 2 * count));
    }
  }

  /**
   * Adds the topic's messages above the position `from` and up to `through` to the time series. It uses
   * cached aggregates where possible, and reads the rest from the store. Returns the aggregates and time span
   * of each page of messages, oldest first.
   */
  async #cover(from: number, through: number): Promise<CachedRun[]> {
    const runs: CachedRun[] = [];
    for (let after = from; after < through; await this.#pause()) {
      const cached = this.#cachedRun(after);
      const isAhead = cached !== undefined && after < cached.after;
      const end = Math.min(through, (isAhead ? cached.after : cached?.through) ?? through);
      const isWhole = !isAhead && cached !== undefined && after < cached.first && end === cached.through;
      const isPart = cached !== undefined && !isAhead && !isWhole;
      const keeps = isPart ? "none" : isWhole || end < through ? "all" : "long";
      if (isWhole && this.#addCached(cached)) runs.push(cached);
      else runs.push(...(await this.#readAll(after, end, keeps)));
      after = end;
    }
    return runs;
  }

  /**
   * Returns the first valid cache entry with aggregates of messages after the position `after`. It evicts the
   * stale entries that it finds: those whose messages have expired, were removed, or now map to different
   * wall-clock times.
   */
  #cachedRun(after: number): CachedRun | undefined {
    const { dates, nowMs } = this.#around;
    for (;;) {
      const run = this.#cache.above(this.#key, after);
      if (run === undefined) return undefined;
      const isDated = run.times.every(([logMs, dateMs]) => dates.dateOf(logMs) === dateMs);
      if (isDated && run.expiresAtMs > nowMs && !this.#source.hasLost(run.first - 1, run.through)) return run;
      this.#cache.forget(this.#key, run.first - 1, run.through);
    }
  }

  /**
   * Adds the cached aggregates of a range of messages to the time series. Returns false if they do not fit
   * this query, so that the messages have to be read again.
   */
  #addCached(run: CachedRun): boolean {
    const { sinceMs, beforeMs } = this.#plan;
    if (run.toMs < sinceMs) this.#prior = later(this.#prior, run.latest);
    if (run.toMs < sinceMs || run.fromMs >= beforeMs) return true;
    const part = run.parts.find(({ key }) => key === this.#partKey);
    if (part === undefined || !this.#isInside(run)) return false;
    const first = part.sums[0]?.first;
    const last = part.sums.at(-1)?.last;
    if (first !== undefined && last !== undefined) this.#steps.widen(first.timeMs, last.timeMs);
    if (part.stepMs <= this.#steps.grid.step.ms || first === undefined) this.#add(run, part);
    else this.#coarse.push({ run, part });
    return true;
  }

  #isInside({ fromMs, toMs }: Pick<CachedRun, "fromMs" | "toMs">): boolean {
    return fromMs >= this.#plan.sinceMs && toMs < this.#plan.beforeMs;
  }

  /**
   * Reads the messages above the position `from` and up to `through` from the store, and adds them to the
   * time series. `keeps` controls whether each page's aggregates are cached for later queries: always
   * ("all"), never ("none"), or unless it is the last page and has few messages ("long").
   */
  async #readAll(from: number, through: number, keeps: "all" | "long" | "none"): Promise<CachedRun[]> {
    const runs: CachedRun[] = [];
    for (let after = from; after < through; ) {
      const { pages, next } = await this.#nextPages(after, through);
      for (const page of pages) {
        const run = this.#take(page, after);
        const isLong = page.through < through || page.messages >= RUN_MESSAGES_MIN;
        if (keeps === "all" || (keeps === "long" && isLong)) this.#cache.keep(this.#key, run);
        runs.push(run);
        after = page.through;
        await this.#pause();
      }
      after = next;
    }
    return runs;
  }

  async #nextPages(
    after: number,
    through: number,
  ): Promise<{ pages: readonly AggregatedPage[]; next: number }> {
    const { selection, sinceMs, beforeMs, step, holdMs, lastMs, local } = this.#plan;
    const scanned = await this.#source.scan(after, through, {
      ...{ selection, sinceMs, beforeMs, step, holdMs, lastMs },
      ...{ leastStepMs: this.#steps.grid.step.ms, zone: local.zone?.name, nowMs: this.#around.nowMs },
    });
    if (scanned.length > 0) return { pages: scanned, next: scanned.at(-1)?.through ?? after };
    return this.#source.page(after, through, async (read) => {
      const page = await aggregatePage(read, this.#plan, this.#steps, this.#around);
      return { pages: page === null ? [] : [page], next: read.next };
    });
  }

  /**
   * Adds the aggregates of one page of messages to the time series, and returns them as a cache entry.
   * `after` is the position after which the page was read.
   */
  #take(
    { sums, stepMs, tally, prior, logTimes, messages: _, ...facts }: AggregatedPage,
    after: number,
  ): CachedRun {
    if (sums[0] !== undefined) this.#steps.widen(sums[0].first.timeMs, sums.at(-1)?.last.timeMs ?? 0);
    const part = { key: this.#partKey, stepMs, sums, tally };
    const known = this.#cachedRun(after);
    const parts = known?.first === facts.first && known.through === facts.through ? known.parts : [];
    const run: CachedRun = {
      ...{ ...facts, after },
      times: logTimes.map((logMs) => [logMs, this.#around.dates.dateOf(logMs)]),
      parts: this.#isInside(facts)
        ? [part, ...parts.filter(({ key }) => key !== part.key)].slice(0, PARTS_MAX)
        : parts,
    };
    this.#prior = later(this.#prior, prior);
    this.#add(run, part);
    return run;
  }

  #add({ first, through }: CachedRun, { sums, tally }: CachedAggregates): void {
    this.#steps.add(sums);
    for (const cause of CAUSES) {
      const some = tally[cause];
      if (some !== undefined) addTo(this.#tally, cause, some.count, some.position);
    }
    const firstMs = sums[0]?.first.timeMs;
    const lastMs = sums.at(-1)?.last.timeMs;
    if (firstMs !== undefined && lastMs !== undefined)
      this.#stretches.push({ after: first - 1, through, firstMs, lastMs });
  }

  /**
   * Recomputes the time buckets whose readings were not stored in time order, by reading their messages again
   * and sorting them. Each reading is buffered until no unread page can contain an earlier one.
   */
  async #unmix(): Promise<void> {
    const steps = this.#steps;
    const mixed = steps.inOrder().filter(({ isMixed }) => isMixed);
    const touches = (firstMs: number, lastMs: number): boolean =>
      (mixed[firstIndex(mixed, ({ last }) => last.timeMs >= firstMs)]?.first.timeMs ?? lastMs + 1) <= lastMs;
    const stretches = this.#stretches.filter(({ firstMs, lastMs }) => touches(firstMs, lastMs));
    stretches.sort((a, b) => a.firstMs - b.firstMs);
    for (const { start } of mixed) steps.byStart.delete(start);
    let waiting: SeriesReading[] = [];
    for (const [at, { after, through }] of stretches.entries()) {
      for (let from = after; from < through; await this.#pause())
        from = await this.#source.page(from, through, async ({ messages, next }) => {
          const { readings } = await readingsOf(messages, this.#plan.selection, this.#plan, this.#around);
          waiting = waiting.concat(readings.filter(({ timeMs }) => touches(timeMs, timeMs))).sort(byTime);
          return next;
        });
      const nextMs = stretches[at + 1]?.firstMs ?? Number.POSITIVE_INFINITY;
      const ready = firstIndex(waiting, ({ timeMs }) => timeMs >= nextMs);
      steps.add(steps.fold(waiting.splice(0, ready)));
      if (waiting.length > WAITING_MAX)
        throw new JangadaError(
          "invalid_request",
          `over ${WAITING_MAX} readings of this range are out of order with each other: ask for a shorter range, or import them sorted by time`,
        );
    }
  }

  #pause(): Promise<void> | undefined {
    const { scheduler, owner } = this.#around;
    return scheduler.isDue() ? scheduler.nextTurn(owner) : undefined;
  }
}
