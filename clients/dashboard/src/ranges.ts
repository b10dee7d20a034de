/**
 * The selectable time ranges of charts, and pure functions that compute the aggregation step and the shared
 * time axis.
 */
import { type CalendarUnit, parsePeriod, type Span } from "./periods.ts";

const SECOND = 1_000;
const MINUTE = 60_000;
const HOUR = 3_600_000;
const DAY = 86_400_000;

/** The time ranges that end now, keyed by the value of the URL's `range` parameter. */
export const RANGES = {
  "1h": { title: "1 hour", ms: HOUR },
  "24h": { title: "24 hours", ms: DAY },
  "7d": { title: "7 days", ms: 7 * DAY },
  "30d": { title: "30 days", ms: 30 * DAY },
  all: { title: "All", ms: Number.POSITIVE_INFINITY },
} as const;
export const isRelative = (name: string): name is keyof typeof RANGES => Object.hasOwn(RANGES, name);

/** A chart's time range: a key of `RANGES`, or a fixed period such as `2025-03`. */
export type Range = string;
export const isRange = (text: string): boolean => isRelative(text) || parsePeriod(text) !== undefined;

export function lengthMsOf(range: Range): number {
  if (isRelative(range)) return RANGES[range].ms;
  const period = parsePeriod(range);
  return period === undefined ? 0 : period.endMs - period.sinceMs;
}

/**
 * Returns the default time range for a topic with the given number of messages. Larger topics get a shorter
 * range, because the node reads every message in it.
 */
export function defaultRange(messages: number): Range {
  if (messages <= 100_000) return "all";
  return messages <= 3_000_000 ? "24h" : "1h";
}

/**
 * The default time range for a chart of a topic filter. For a single topic, the default depends on how many
 * messages the topic has. That count is not known for a filter, so a constant is used.
 */
export const FILTER_DEFAULT_RANGE: Range = "24h";

/** The default time range for a chart whose bars the user has chosen, which has room for many of them. */
export const BARS_DEFAULT_RANGES: Readonly<Record<CalendarUnit, Range>> = {
  day: "30d",
  month: "all",
  year: "all",
};

/** The maximum number of points per chart line, which is about one per pixel. */
export const POINTS_MAX = 720;
const STEPS = [
  ...[1, 10, 100],
  ...[1, 5, 15].map((count) => count * SECOND),
  ...[1, 2, 5, 15, 30].map((count) => count * MINUTE),
  ...[1, 3, 6, 12].map((count) => count * HOUR),
];

export function stepFor(spanMs: number): number {
  const leastMs = spanMs / POINTS_MAX;
  return STEPS.find((step) => step >= leastMs) ?? Math.ceil(leastMs / DAY) * DAY;
}

const BARS_MAX = 62;
const BAR_STEPS = {
  "1s": SECOND,
  "10s": 10 * SECOND,
  "1m": MINUTE,
  "15m": 15 * MINUTE,
  "1h": HOUR,
  "1d": DAY,
  "7d": 7 * DAY,
};

/**
 * Chooses the period that each bar covers, for a bar chart whose time axis is `spanMs` long. It is a familiar
 * period, such as an hour, a day or a month. Returns its name and length, for example `["1h", 3600000]`.
 */
export function barStepFor(spanMs: number): readonly [step: string, ms: number] {
  return Object.entries(BAR_STEPS).find(([, ms]) => spanMs / ms <= BARS_MAX) ?? ["1mo", 31 * DAY];
}

/**
 * Chooses the step of a chart of a fixed period. Its bars are never weeks, which do not add up to a month
 * or a year.
 */
export function periodStepFor({ sinceMs, endMs }: Span, hasBars: boolean): string {
  const spanMs = endMs - sinceMs;
  // Allow a few more points, so that a month of 31 days still has one for each hour.
  if (!hasBars) return `${stepFor(0.95 * spanMs)}ms`;
  const [step, stepMs] = barStepFor(spanMs);
  if (stepMs <= DAY) return step;
  return spanMs < 150 * DAY ? "1d" : "1mo";
}

/**
 * The times that one chart needs to show. All charts on the screen have the same time axis, which is computed
 * from every chart's `ChartExtent`.
 */
export interface ChartExtent {
  /**
   * The chart's default time range, such as "24h". The chart loads no more than this unless the user selects
   * a range.
   */
  readonly opening: Range;
  readonly nowMs: number;
  /** The timestamp of the chart's first point, or `undefined` if it has no points. */
  readonly firstMs: number | undefined;
}

const SPAN_MS_MIN = 10 * SECOND;

export const shorter = (one: Range, other: Range): Range =>
  lengthMsOf(other) < lengthMsOf(one) ? other : one;

/**
 * Computes the time axis shared by all charts on the screen. Unless it shows a fixed period, the axis ends at
 * the current time, rounded up to about one pixel's worth of time. Without the rounding, the charts would be
 * redrawn for shifts too small to see.
 */
export function sharedTimeAxis(
  chosen: Range | undefined,
  all: readonly ChartExtent[],
): Span & { readonly range: Range } {
  const range = chosen ?? all.map(({ opening }) => opening).reduce(shorter, "all");
  const period = parsePeriod(range);
  if (period !== undefined) return { range, ...period };
  // The time axis ends at the server's current time. Each chart got that time with its last response, so use
  // the latest. It was rounded down to whole seconds, so add a second to avoid cutting off the newest points.
  const nowMs = Math.max(0, ...all.map((reach) => reach.nowMs)) + SECOND;
  const firstMs = Math.min(nowMs - SPAN_MS_MIN, ...all.flatMap((reach) => reach.firstMs ?? []));
  const unitMs = Math.max(SECOND, stepFor(range === "all" ? nowMs - firstMs : lengthMsOf(range)));
  const endMs = Math.ceil(nowMs / unitMs) * unitMs;
  return { range, sinceMs: range === "all" ? firstMs : endMs - lengthMsOf(range), endMs };
}
