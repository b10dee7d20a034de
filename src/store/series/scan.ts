/**
 * Aggregates pages of a topic's messages for a time series. For a long range this runs as a maintenance task,
 * which takes plain values and returns small aggregates.
 */
import type { Scheduler } from "../../../common/scheduler.js";
import { zoneNamed } from "../../config/zone.js";
import type { StoredMessage } from "../../state-machine/effects.js";
import { type CalendarView, dateIn } from "../../state-machine/stream/calendar.js";
import { LocalTime } from "./local-time.js";
import {
  type PageReadings,
  type ReadingContext,
  type ReadingSelection,
  readingsOf,
  type SeriesTimeRange,
} from "./readings.js";
import { Steps, type StepsOptions, type Sums } from "./sums.js";

export interface SeriesPage {
  readonly messages: readonly StoredMessage[];
  /** The stream position at which this page of a topic's messages ends. The next page is read after it. */
  readonly next: number;
}

/**
 * What one non-empty page of a topic's messages contributes to a time series: the count, minimum, sum and
 * other aggregates of their values for each time bucket.
 */
export interface AggregatedPage extends Omit<PageReadings, "readings"> {
  readonly messages: number;
  readonly first: number;
  readonly through: number;
  /**
   * When the first and the last of the aggregated messages were stored, on the cluster's replicated clock.
   */
  readonly logTimes: readonly number[];
  readonly stepMs: number;
  readonly sums: readonly Sums[];
}

type ReadingQuery = SeriesTimeRange & { readonly selection: ReadingSelection };

export interface ScanPlan extends ReadingQuery, Omit<StepsOptions, "local"> {
  readonly zone: string | undefined;
  readonly dates: CalendarView["placed"];
  /** The current time on the cluster's replicated clock, used to tell which messages have expired. */
  readonly nowMs: number;
}

/**
 * A background task for a time series stops once it has aggregated this many time buckets, because its whole
 * result is copied to the main thread at once.
 */
const SUMS_MAX = 1_000;

/**
 * Computes the count, sum and other aggregates per time bucket for one page of messages. Returns `null` if
 * the page is empty.
 *
 * `steps` defines the time buckets. As a side effect, its time range is extended to cover these messages. The
 * aggregates are only returned, not stored in `steps`.
 */
export async function aggregatePage(
  { messages, next }: SeriesPage,
  question: ReadingQuery,
  steps: Steps,
  around: ReadingContext,
): Promise<AggregatedPage | null> {
  const first = messages[0];
  const last = messages.at(-1);
  if (first === undefined || last === undefined) return null;
  const { readings, ...found } = await readingsOf(messages, question.selection, question, around);
  if (readings[0] !== undefined) steps.widen(readings[0].timeMs, readings.at(-1)?.timeMs ?? 0);
  return {
    ...{ ...found, messages: messages.length, first: first.position, through: next },
    logTimes: [first.timestampMs, last.timestampMs],
    stepMs: steps.grid.step.ms,
    sums: steps.fold(readings),
  };
}

/**
 * Aggregates each page of messages into the time buckets of a time series. Stops early once the results have
 * `SUMS_MAX` buckets in total, so they may cover only the first pages.
 */
export async function aggregatePages(
  pages: AsyncIterable<readonly StoredMessage[]>,
  plan: ScanPlan,
  scheduler: Scheduler,
): Promise<AggregatedPage[]> {
  const local = new LocalTime(plan.zone === undefined ? null : zoneNamed(plan.zone));
  const dates = { dateOf: (timeMs: number) => dateIn(plan.dates, timeMs) };
  const around = { local, dates, nowMs: plan.nowMs, scheduler };
  const steps = new Steps({ ...plan, local });
  const all: AggregatedPage[] = [];
  let sums = 0;
  for await (const messages of pages) {
    const page = await aggregatePage({ messages, next: messages.at(-1)?.position ?? 0 }, plan, steps, around);
    if (page !== null) all.push(page);
    sums += page?.sums.length ?? 0;
    if (sums >= SUMS_MAX) break;
  }
  return all;
}
