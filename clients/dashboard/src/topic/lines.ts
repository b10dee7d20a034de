/** Turns the points of a series into what is drawn. Pure. */

import type { Span } from "../ranges.js";
import type { Point } from "./series.js";

/** A pause breaks the line if it is so many times the usual one, and takes this share of the chart. */
const SILENCE = { times: 8, share: 0.02 } as const;
/** A value is overdue after so many of its usual pauses. It takes so many pauses to know them. */
const OVERDUE = { times: 5, msMin: 60_000, pausesMin: 4 } as const;
/** The share of its step that a bar takes, or all lines' bars together. */
const BAR_SHARE = 0.85;

/** A place on the line. */
export interface Vertex {
  readonly time: number;
  /** `null` breaks the line. */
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
 * The time from which the value of `lastMs` is overdue. A state is reported when it changes, so it may rest for twice its longest pause
 * too.
 */
export function overdueAtMs(points: readonly Point[], lastMs: number, isState: boolean): number {
  const own = points.filter(({ count }) => count > 0);
  const pauses = own.slice(1).map(({ time }, at) => time - (own[at]?.time ?? time));
  if (pauses.length < OVERDUE.pausesMin) return Number.POSITIVE_INFINITY;
  const usualMs = usualOf(pauses.map((pauseMs, at) => pauseMs / (own[at]?.count ?? 1)));
  return lastMs + Math.max(OVERDUE.msMin, OVERDUE.times * usualMs, isState ? 2 * Math.max(...pauses) : 0);
}

/** A line across a silence would show readings that were never made. */
export function readingLine(points: readonly Point[], { sinceMs, endMs }: Span): Vertex[] {
  const pauses = points.map(({ time }, at) => time - (points[at - 1]?.time ?? time));
  const silenceMs = Math.max(SILENCE.times * usualOf(pauses), SILENCE.share * (endMs - sinceMs));
  return points.flatMap((point, at) => {
    const { time } = point;
    return [...((pauses[at] ?? 0) > silenceMs ? [{ time: time - 1, point: null }] : []), { time, point }];
  });
}

/** A state holds until the next message, and the last one until `endMs`. A switch's pulse within one step is drawn as half a step. */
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

/** The beginnings and ends of a counter's bars, which stand beside those of the other lines. */
export function barLine(points: readonly Point[], { stepMs }: Stretch, nth: number, lines: number): Vertex[] {
  const widthMs = (BAR_SHARE * stepMs) / lines;
  return points.flatMap((given) => {
    const point = { ...given, mean: given.increase ?? 0 };
    const time = given.time + nth * widthMs;
    return [
      { time, point },
      { time: time + widthMs, point: null },
    ];
  });
}
