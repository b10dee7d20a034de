/** Pure functions that convert time series points into the vertices of a chart's lines and bars. */

import type { Span } from "../ranges.js";
import type { Point } from "./series.js";

/**
 * The thresholds for breaking a chart line. A gap between points must exceed both the usual interval
 * multiplied by `times`, and the fraction `share` of the time axis.
 */
const SILENCE = { times: 8, share: 0.02 } as const;
/**
 * The thresholds for marking a value as overdue: the usual interval between messages multiplied by `times`,
 * and at least `msMin`. Estimating that interval requires `pausesMin` samples.
 */
const OVERDUE = { times: 5, msMin: 60_000, pausesMin: 4 } as const;
/** The fraction of its time interval that a bar covers. With several series, their bars divide this width. */
const BAR_WIDTH_RATIO = 0.85;

/** A vertex of a chart line. */
export interface Vertex {
  readonly time: number;
  /** The data point at this vertex, or `null` for a break in the line. */
  readonly point: Point | null;
}

export interface Stretch extends Span {
  readonly stepMs: number;
}

export const isSwitch = (points: readonly Point[]): boolean =>
  points.every(({ min, max, last }) => [min, max, last].every((value) => value === 0 || value === 1));

const usualOf = (pauses: readonly number[]): number =>
  pauses.toSorted((one, other) => one - other)[Math.floor(0.9 * pauses.length)] ?? 0;

/**
 * Returns the time after which a topic that last reported at `lastMs` counts as overdue. A state is published
 * only when it changes, so it is also allowed twice its longest interval so far.
 */
export function overdueAtMs(points: readonly Point[], lastMs: number, isState: boolean): number {
  const own = points.filter(({ count }) => count > 0);
  const pauses = own.slice(1).map(({ time }, at) => time - (own[at]?.time ?? time));
  if (pauses.length < OVERDUE.pausesMin) return Number.POSITIVE_INFINITY;
  const usualMs = usualOf(pauses.map((pauseMs, at) => pauseMs / (own[at]?.count ?? 1)));
  return lastMs + Math.max(OVERDUE.msMin, OVERDUE.times * usualMs, isState ? 2 * Math.max(...pauses) : 0);
}

/**
 * Returns the vertices of a line of readings. Breaks the line at long gaps, where it would suggest readings
 * that were never taken.
 */
export function readingLine(points: readonly Point[], { sinceMs, endMs }: Span): Vertex[] {
  const pauses = points.map(({ time }, at) => time - (points[at - 1]?.time ?? time));
  const silenceMs = Math.max(SILENCE.times * usualOf(pauses), SILENCE.share * (endMs - sinceMs));
  return points.flatMap((point, at) => {
    const { time } = point;
    return [...((pauses[at] ?? 0) > silenceMs ? [{ time: time - 1, point: null }] : []), { time, point }];
  });
}

/**
 * Returns the vertices of a step line, in which each value lasts until the next and the last until `endMs`.
 * If an on/off value changes within one interval, each state is drawn for half of the interval.
 */
export function stateLine(points: readonly Point[], { stepMs, endMs }: Stretch): Vertex[] {
  const hasPulses = isSwitch(points);
  const line = points.flatMap((point): Vertex[] => {
    const { time, min, max, last } = point;
    if (time > endMs) return [];
    if (min === max || !hasPulses) return [{ time, point }];
    return [
      { time, point: { ...point, mean: 1 - last } },
      { time: Math.min(time + stepMs / 2, endMs), point: { ...point, mean: last } },
    ];
  });
  const end = line.at(-1);
  return end !== undefined && end.time < endMs ? [...line, { ...end, time: endMs }] : line;
}

/**
 * Returns the start and end vertices of a counter's bars. The bars are offset by the series index `nth`, so
 * that the bars of all series stand side by side.
 */
export function barLine(points: readonly Point[], { stepMs }: Stretch, nth: number, lines: number): Vertex[] {
  const widthMs = (BAR_WIDTH_RATIO * stepMs) / lines;
  return points.flatMap((given) => {
    const point = { ...given, mean: given.increase ?? 0 };
    const time = given.time + nth * widthMs;
    return [
      { time, point },
      { time: time + widthMs, point: null },
    ];
  });
}
