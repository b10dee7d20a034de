/** Loads the time series that a chart plots. */

import { flattenJsonFields, WHOLE } from "../../../../src/base/readings/fields.ts";
import type * as Api from "../../../js/src/wire.ts";
import { converted } from "../factor.ts";
import { CALENDAR_STEPS, calendarSpan, parsePeriod, stepSpan } from "../periods.ts";
import {
  barUnitOf,
  type ChartSpec,
  chartedFields,
  conditionsOf,
  hasBars,
  METER_TYPES,
  unitOf,
} from "../pins.ts";
import { barStepFor, lengthMsOf, periodStepFor, type Range, stepFor } from "../ranges.ts";
import { formatClock } from "../time-of-day.ts";
import { endsBefore, gapStartsOf, isSwitch, type Point } from "./lines.ts";
import { formatDay } from "./time-labels.ts";

export interface Line {
  readonly topic: string;
  readonly field: string;
  /** The legend label: the topic levels that match `+` wildcards, and the field if there are several. */
  readonly name: string;
  /** The line's data points, oldest first. */
  readonly points: readonly Point[];
  /** The unit that the device writes after its values, if it does. */
  readonly unit?: string;
  /** The number of messages in the range that have no number in the field. */
  readonly skipped?: number;
  /** The number of messages that do not meet the conditions, as a bare `unavailable` does not. */
  readonly unselected?: number;
  /** For readings, the times from which the device had no value, because it sent a word such as `unavailable`. */
  readonly outagesMs?: readonly number[];
  /** Whether such a word came after the last value. It is meaningful only if the range includes the present. */
  readonly isUnavailable?: boolean;
}

export interface ChartData {
  readonly stepMs: number;
  /** The chart's lines, excluding any without data points. */
  readonly lines: readonly Line[];
  readonly warnings: readonly string[];
  /** If retention has removed part of the range, the time from which all lines are complete. */
  readonly keptSinceMs?: number;
  /**
   * For a state, the time at which it was requested. Until then, every step in which a value held has a
   * point, so a step without one had no value.
   */
  readonly heldUntilMs?: number;
}

type SeriesQuery = Readonly<Record<string, string | readonly string[]>>;

export type ReadSeries = (path: string, query: SeriesQuery) => Promise<Api.Series | Api.SeriesList>;

export const hasLines = (topic: string): boolean => topic.includes("+");

/** Returns whether a chart can have several lines, because it has a topic filter or several fields. */
export const hasLegend = (subject: ChartSpec): boolean =>
  hasLines(subject.topic) || chartedFields(subject).length > 1;

/** Returns the unit of a line's values. The device's own is the true one, unless a factor has converted them. */
export function unitOfLine(subject: ChartSpec, { field, unit }: Line): string {
  return unit === undefined || subject.factor ? unitOf({ ...subject, field }) : unit;
}

/** Matches a JSON value that is a date, or a recent Unix timestamp in seconds or milliseconds. */
export const TIMESTAMP = /^"?(?:\d{4}-\d\d-\d\d|[12]\d{9}(?:\d{3})?\b)/;
const TIME_FIELDS_MAX = 20;

/** Returns the paths of the payload's fields that look like timestamps. */
export function timeFieldsOf(payload = ""): string[] {
  return [...(flattenJsonFields(payload) ?? [])]
    .filter(([, value]) => TIMESTAMP.test(value))
    .slice(0, TIME_FIELDS_MAX)
    .map(([path]) => path);
}

/** How far the page's estimate of the node's clock may be ahead of that clock. */
const CLOCK_SLACK_MS = 5_000;

const KIND_QUERIES = {
  reading: {},
  counter: { kind: "counter" },
  sum: { sum: "true" },
  state: { kind: "state" },
} as const;

const localZone = (): string => Intl.DateTimeFormat().resolvedOptions().timeZone;
const isoTime = (atMs: number): string => new Date(Math.max(0, atMs)).toISOString();

const CONVERTED_FIGURES = ["min", "max", "mean", "last", "sum", "increase", "integral"] as const;

function convertedPoint(given: Point, factor: string): Point {
  const point = { ...given };
  for (const figure of CONVERTED_FIGURES) {
    const value = given[figure];
    if (value !== undefined) point[figure] = converted(value, factor);
  }
  // A negative factor turns the lowest value into the highest.
  return { ...point, min: Math.min(point.min, point.max), max: Math.max(point.min, point.max) };
}

async function loadLines(
  read: ReadSeries,
  subject: ChartSpec,
  more: SeriesQuery,
  nowMs: number,
): Promise<ChartData> {
  const { topic, field, kind, where = "", time, meter, maxIncrease, hold, factor } = subject;
  const fields = chartedFields(subject);
  const response = await read(hasLegend(subject) ? "series" : "topic/series", {
    topic,
    ...(fields.some((path) => path !== WHOLE) && { field: fields }),
    where: conditionsOf(where),
    // Devices such as Tasmota write local times without a UTC offset.
    ...(time && { time, zone: localZone() }),
    ...KIND_QUERIES[kind],
    ...(kind === "counter" && { ...(meter && { meter }), ...(maxIncrease && { maxIncrease }) }),
    ...(kind === "state" && hold && { hold }),
    ...more,
  });
  const all = ("series" in response ? response.series : [{ topic, field, ...response }]).map((line) => ({
    ...line,
    points: factor ? line.points.map((point) => convertedPoint(point, factor)) : line.points,
    name: `${nameOf(line.topic, topic)} ${fields.length > 1 ? line.field : ""}`.trim(),
    // Without `hold`, a state lasts until the device says that it has none.
    ...(kind === "state" &&
      !hold && { isUnavailable: endsBefore(line.points, response.stepMs, nowMs - CLOCK_SLACK_MS) }),
  }));
  const keptSince = all.flatMap((line) => line.keptSince ?? []);
  return {
    stepMs: response.stepMs,
    ...(keptSince.length > 0 && { keptSinceMs: Math.max(...keptSince) }),
    ...(kind === "state" && { heldUntilMs: nowMs }),
    lines: all.filter(({ points }) => points.length > 0),
    // Meters whose totals are in doubt come first, because a chart lists a limited number of warnings.
    warnings: all
      .toSorted((one, other) => (other.jumps?.count ?? 0) - (one.jumps?.count ?? 0))
      .flatMap((line) =>
        warningsOf(line, subject).map((text) => (line.name === "" ? text : `in ${line.name}, ${text}`)),
      ),
  };
}

/** Returns the line of `data` that has the same topic and field as `line`. */
const lineIn = (data: ChartData, { topic, field }: Line): Line | undefined =>
  data.lines.find((other) => other.topic === topic && other.field === field);

/** Loads readings, and completes them with the same range as a state if that changes how they are drawn. */
async function loadReadings(
  read: ReadSeries,
  subject: ChartSpec,
  within: SeriesQuery,
  nowMs: number,
): Promise<ChartData> {
  const charted = await loadLines(read, subject, within, nowMs);
  const areSwitches = !subject.factor && hasOnlySwitches(charted);
  const mayHaveOutages = charted.lines.some(
    ({ skipped, unselected, points }) =>
      (skipped || unselected) &&
      (gapStartsOf(points, charted.stepMs).length > 0 || endsBefore(points, charted.stepMs, nowMs)),
  );
  if (!areSwitches && !mayHaveOutages) return charted;
  // A state omits the steps in which the device was unavailable. It also includes the value that was in
  // effect when the range began, without which a switch's chart would be blank until its first change.
  const held = await loadLines(read, { ...subject, kind: "state", hold: "" }, within, nowMs);
  // Long silences are normal for a switch, and its chart has no total, so the warnings stay the same.
  if (areSwitches && hasOnlySwitches(held)) return { ...held, warnings: charted.warnings };
  const lines = charted.lines.map((line) => ({
    ...line,
    outagesMs: gapStartsOf(lineIn(held, line)?.points ?? [], held.stepMs),
    isUnavailable: lineIn(held, line)?.isUnavailable ?? false,
  }));
  return { ...charted, lines };
}

/** Gives the reading of the last point to the point before it, so that the caption still shows the newest reading. */
function withLastMerged(points: readonly Point[]): Point[] {
  const [before, end] = points.slice(-2);
  if (before === undefined || end === undefined) return [];
  return [...points.slice(0, -2), { ...before, count: before.count + 1, last: end.last }];
}

/**
 * Removes a meter's last bar if its only reading is at its very start, such as March's for a last reading at
 * midnight on 1 March. That reading completes February, and says nothing about March.
 */
async function withoutEmptyEnd(
  read: ReadSeries,
  subject: ChartSpec,
  bars: ChartData,
  nowMs: number,
): Promise<ChartData> {
  const lastMs = Math.max(...bars.lines.map(({ points }) => points.at(-1)?.time ?? 0));
  const mayEndEmpty = ({ points }: Line): boolean => {
    const last = points.at(-1);
    return last?.time === lastMs && last.count === 1 && last.increase === 0;
  };
  if (!bars.lines.some(mayEndEmpty)) return bars;
  const within = { since: isoTime(lastMs + 1), before: isoTime(stepSpan(lastMs, bars.stepMs).endMs) };
  const measured = await loadLines(read, { ...subject, kind: "reading" }, within, nowMs);
  const lines = bars.lines.map((line) =>
    mayEndEmpty(line) && !lineIn(measured, line) ? { ...line, points: withLastMerged(line.points) } : line,
  );
  return { ...bars, lines: lines.filter(({ points }) => points.length > 0) };
}

export async function loadChartData(
  read: ReadSeries,
  subject: ChartSpec,
  range: Range,
  nowMs: number,
): Promise<ChartData> {
  const charted = await loadRange(read, subject, range, nowMs);
  return subject.kind === "counter" && charted.stepMs > 1
    ? withoutEmptyEnd(read, subject, charted, nowMs)
    : charted;
}

async function loadRange(
  read: ReadSeries,
  subject: ChartSpec,
  range: Range,
  nowMs: number,
): Promise<ChartData> {
  const { kind } = subject;
  const ask = (more: SeriesQuery): Promise<ChartData> => loadLines(read, subject, more, nowMs);
  const askWithin = (within: SeriesQuery): Promise<ChartData> =>
    kind === "reading" ? loadReadings(read, subject, within, nowMs) : ask(within);
  const zone = localZone();
  const period = parsePeriod(range);
  const barUnit = barUnitOf(subject);
  if (period !== undefined) {
    const step = barUnit ? CALENDAR_STEPS[barUnit].step : periodStepFor(period, hasBars(kind));
    return askWithin({ since: isoTime(period.sinceMs), before: isoTime(period.endMs), step, zone });
  }
  if (barUnit !== undefined) {
    const bars = { step: CALENDAR_STEPS[barUnit].step, zone };
    if (range === "all") return ask(bars);
    return ask({ since: isoTime(calendarSpan(nowMs - lengthMsOf(range), barUnit).sinceMs), ...bars });
  }
  if (!hasBars(kind)) {
    if (range === "all") return askWithin({});
    const startMs = nowMs - lengthMsOf(range);
    const stepMs = stepFor(lengthMsOf(range));
    return askWithin({ since: isoTime(startMs - (startMs % stepMs)), step: `${stepMs}ms` });
  }
  const startMs = range === "all" ? (firstMsOf(await ask({})) ?? nowMs) : nowMs - lengthMsOf(range);
  const [step, stepMs] = barStepFor(nowMs - startMs);
  // A query can start in the middle of a bar's time interval, which makes that bar incomplete. So start one
  // bar early, and discard the extra bar below.
  const sinceMs = Math.max(0, startMs - stepMs);
  const bars = await ask({ since: isoTime(sinceMs), step, zone });
  const lines = bars.lines.map((line) => ({
    ...line,
    points: line.points.filter(({ time }) => time > sinceMs),
  }));
  return { ...bars, lines: lines.filter(({ points }) => points.length > 0) };
}

/** Matches an RFC 3339 time in a warning, unless it is in quotes as a device sent it. */
const WARNING_TIME = /(?<= )\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d)/g;

const formatDateTime = (date: Date): string => `${formatDay(date)} ${formatClock(date)}`;

/** Replaces the query parameters that a node's warning names with the settings of the Customize dialog. */
function withSettingNames(warning: string): string {
  return warning
    .replace("set meter=", "under Customize, choose meter=")
    .replace(/\bmeter=(rising|resetting|net)\b/g, (_, type: string) => `“${METER_TYPES.get(type)}”`)
    .replace("set maxIncrease", "under Customize, set “Largest increase”")
    .replace("set hold", "under Customize, set “Hold for”")
    .replace("maxIncrease=", "");
}

/** Matches the warnings that quote values. */
const QUOTES_VALUES = /\bcounter\b|are not counted|is held for/;

/**
 * Returns the node's warnings about a line, and a note about a counter's resets, for which it has none. The
 * warning about retention is left out, because the chart shows `keptSinceMs` with a link instead.
 */
function warningsOf({ warnings = [], resets }: Api.SeriesLine, { factor }: ChartSpec): readonly string[] {
  const reset = resets?.latest.at(-1);
  const texts = warnings
    .filter((text) => !text.startsWith("retention has removed"))
    .map((text) => withSettingNames(text).replace(WARNING_TIME, (time) => formatDateTime(new Date(time))));
  if (reset !== undefined) {
    const latest = `from ${reset.from} to ${reset.to} at ${formatDateTime(new Date(reset.time))}`;
    texts.push(`the counter was reset (${resets?.count}), most recently ${latest}`);
  }
  return texts.map((text) =>
    factor && QUOTES_VALUES.test(text) ? `${text} (values in the device's unit)` : text,
  );
}

export function hasOnlySwitches({ lines }: ChartData): boolean {
  return lines.length > 0 && lines.every(({ points }) => isSwitch(points));
}

export function firstMsOf({ lines }: ChartData): number | undefined {
  return lines.length === 0 ? undefined : Math.min(...lines.map(({ points }) => points[0]?.time ?? 0));
}

function nameOf(topic: string, filter: string): string {
  const levels = filter.split("/");
  return topic
    .split("/")
    .filter((_, at) => levels[at] === "+")
    .join("/");
}
