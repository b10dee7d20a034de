/** Pure functions that convert time series points into the vertices of a chart's lines and bars. */

import type * as Api from "../../../js/src/wire.ts";
import { calendarSpan, type Span, stepSpan } from "../periods.ts";

/**
 * A chart line is interrupted where two points are far apart: more than 8 times the usual interval, and also
 * more than 2% of the time axis.
 */
const SILENCE = { times: 8, share: 0.02 } as const;
/**
 * A chart flags a topic as silent after 5 times its usual interval between messages, but no sooner than after
 * a minute. At least 4 intervals must have been observed to estimate the usual one.
 */
const OVERDUE = { times: 5, msMin: 60_000, pausesMin: 4 } as const;
/** The fraction of its time interval that a bar covers. With several series, their bars divide this width. */
const BAR_WIDTH_RATIO = 0.85;
const HOUR_MS = 3_600_000;

export type Point = Api.Series["points"][number];

/** A vertex of a chart line. */
export interface Vertex {
  readonly time: number;
  /** The data point at this vertex, or `null` for a break in the line. */
  readonly point: Point | null;
}

export interface Stretch extends Span {
  readonly stepMs: number;
}

/** Returns the height of a point's bar: a counter's increase, or the sum of the readings. */
export const amountOf = ({ increase, sum }: Point): number => increase ?? sum ?? 0;

export const isSwitch = (points: readonly Point[]): boolean =>
  points.every(({ min, max, last }) => [min, max, last].every((value) => value === 0 || value === 1));

const usualOf = (pauses: readonly number[]): number =>
  pauses.toSorted((one, other) => one - other)[Math.floor(0.9 * pauses.length)] ?? 0;

/**
 * Returns the time at which a chart should warn that its topic has gone silent. That is several times the
 * usual interval between messages after `lastMs`, the time of the last message.
 *
 * Set `isState` for a value such as on/off, which is published only when it changes. Long pauses are then
 * normal, so the silence must also last twice as long as the longest pause in `points`.
 */
export function overdueAtMs(points: readonly Point[], lastMs: number, isState: boolean): number {
  const own = points.filter(({ count }) => count > 0);
  const pauses = own.slice(1).map(({ time }, at) => time - (own[at]?.time ?? time));
  if (pauses.length < OVERDUE.pausesMin) return Number.POSITIVE_INFINITY;
  const usualMs = usualOf(pauses.map((pauseMs, at) => pauseMs / (own[at]?.count ?? 1)));
  return lastMs + Math.max(OVERDUE.msMin, OVERDUE.times * usualMs, isState ? 2 * Math.max(...pauses) : 0);
}

/** Returns the most time that a step can take. One of several hours is longer when the clocks go back. */
const longestMsOf = (stepMs: number): number => (stepMs > HOUR_MS ? stepMs + HOUR_MS : stepMs);

/** Returns the start of each run of steps without a point, between the first and the last point. */
export function gapStartsOf(points: readonly Point[], stepMs: number): number[] {
  return points.flatMap(({ time }, at) =>
    (points[at + 1]?.time ?? time) > time + longestMsOf(stepMs) ? [time + stepMs] : [],
  );
}

/** Returns whether the step that contains `atMs` lies after the last point. */
export function endsBefore(points: readonly Point[], stepMs: number, atMs: number): boolean {
  return (points.at(-1)?.time ?? atMs) + longestMsOf(stepMs) < atMs;
}

/**
 * Returns the vertices of a chart line through measurements, such as temperatures. The line is interrupted
 * where data is missing for a long time, and at each of `outagesMs`, the times from which the device had no
 * value. Connecting those points would suggest measurements that were never taken.
 */
export function readingLine(
  points: readonly Point[],
  { sinceMs, endMs }: Span,
  outagesMs: readonly number[] = [],
): Vertex[] {
  const pauses = points.map(({ time }, at) => time - (points[at - 1]?.time ?? time));
  // The longest pause is left out, because among few readings it would count as the usual one.
  const others = pauses.toSorted((one, other) => one - other).slice(0, Math.max(2, pauses.length - 1));
  const silenceMs = Math.max(SILENCE.times * usualOf(others), SILENCE.share * (endMs - sinceMs));
  return points.flatMap((point, at) => {
    const { time } = point;
    const pauseMs = pauses[at] ?? 0;
    const isBroken = pauseMs > silenceMs || outagesMs.some((atMs) => time - pauseMs < atMs && atMs < time);
    return [...(isBroken ? [{ time: time - 1, point: null }] : []), { time, point }];
  });
}

/**
 * Returns the vertices of a step chart's line. Each value is drawn flat until the next one, and the final
 * value until `endMs`.
 *
 * Each point summarizes `stepMs` of time. If an on/off value changed within that time, both values are drawn,
 * for half of it each, so that a short pulse stays visible.
 *
 * Before `heldUntilMs`, a step without a point had no value, so the line is interrupted there.
 */
export function stateLine(
  points: readonly Point[],
  { stepMs, endMs }: Stretch,
  heldUntilMs = Number.NEGATIVE_INFINITY,
): Vertex[] {
  const hasPulses = isSwitch(points);
  const longestStepMs = longestMsOf(stepMs);
  const verticesOf = (point: Point): Vertex[] => {
    const { time, min, max, last } = point;
    if (min === max || !hasPulses) return [{ time, point }];
    return [
      { time, point: { ...point, mean: 1 - last } },
      { time: Math.min(time + stepMs / 2, endMs), point: { ...point, mean: last } },
    ];
  };
  const line = points.flatMap((point, at): Vertex[] => {
    const { time } = point;
    if (time > endMs) return [];
    const vertices = verticesOf(point);
    if (time + longestStepMs >= Math.min(points[at + 1]?.time ?? endMs, heldUntilMs)) return vertices;
    const lastVertex = { point, ...vertices.at(-1), time: time + stepMs - 1 };
    return [...vertices, lastVertex, { time: time + stepMs, point: null }];
  });
  const end = line.at(-1);
  return end?.point && end.time < endMs ? [...line, { ...end, time: endMs }] : line;
}

/**
 * Returns the left and right edge of each bar of one series in a bar chart. `lines` is the number of series
 * in the chart, and `nth` is the index of this one. The bars of different series are placed side by side.
 * A bar that a fixed `period` includes only in part is drawn within that part.
 */
export function barLine(
  points: readonly Point[],
  { stepMs }: Stretch,
  nth: number,
  lines: number,
  period?: Span,
): Vertex[] {
  return points.flatMap((given) => {
    const { sinceMs, endMs } = stepSpan(given.time, stepMs, period);
    const widthMs = (BAR_WIDTH_RATIO * (endMs - sinceMs)) / lines;
    const point = { ...given, mean: amountOf(given) };
    const time = sinceMs + nth * widthMs;
    return [
      { time, point },
      { time: time + widthMs, point: null },
    ];
  });
}

/** The numbers of bars from one label to the next, which give months the same labels in every year. */
const BARS_PER_LABEL = { month: [1, 2, 3, 4, 6, 12, 24, 60, 120], year: [1, 2, 5, 10, 20, 50] } as const;

/** Returns the middles of the bars of months or years that get a label, if there is room for `labelsMax`. */
export function barLabelTimes(axis: Span, unit: keyof typeof BARS_PER_LABEL, labelsMax: number): number[] {
  const middles: Date[] = [];
  for (let sinceMs = axis.sinceMs; sinceMs < axis.endMs;) {
    const endMs = Math.min(axis.endMs, calendarSpan(sinceMs, unit).endMs);
    middles.push(new Date(sinceMs + (BAR_WIDTH_RATIO * (endMs - sinceMs)) / 2));
    sinceMs = endMs;
  }
  const every = BARS_PER_LABEL[unit].find((bars) => middles.length <= bars * labelsMax) ?? middles.length;
  const indexOf = (date: Date): number =>
    unit === "year" ? date.getFullYear() : 12 * date.getFullYear() + date.getMonth();
  return middles.filter((date) => indexOf(date) % every === 0).map(Number);
}
