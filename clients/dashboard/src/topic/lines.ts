/** Turns the points of a series into what is drawn. Pure. */
import type { Charted, Point } from "./series.js";

/** A pause breaks the line if it is so many times the usual one, and takes this share of the chart. */
const SILENCE = { times: 8, share: 0.02 } as const;

/** A place on the line. */
export interface Vertex {
  readonly time: number;
  /** `null` breaks the line. */
  readonly point: Point | null;
}

export const isStateOf = (points: readonly Point[]): boolean =>
  points.every(({ min, max, last }) => [min, max, last].every((value) => value === 0 || value === 1));

/** A line across a silence would show readings that were never made. */
export function readingLine({ points, sinceMs, beforeMs }: Charted): Vertex[] {
  const pauses = points.map(({ time }, at) => time - (points[at - 1]?.time ?? time));
  const usualMs = pauses.toSorted((one, other) => one - other)[Math.floor(0.9 * pauses.length)] ?? 0;
  const silenceMs = Math.max(SILENCE.times * usualMs, SILENCE.share * (beforeMs - sinceMs));
  return points.flatMap((point, at) => {
    const { time } = point;
    return [...((pauses[at] ?? 0) > silenceMs ? [{ time: time - 1, point: null }] : []), { time, point }];
  });
}

/** A state holds until the next message, and the last one until the chart's end. A pulse within one step is drawn as half a step. */
export function stateLine({ points, stepMs, beforeMs }: Charted): Vertex[] {
  const line = points.flatMap((point): Vertex[] => {
    const { time, min, max, last } = point;
    if (min === max) return [{ time, point }];
    return [
      { time, point: { ...point, mean: 1 - last } },
      { time: Math.min(time + stepMs / 2, beforeMs), point: { ...point, mean: last } },
    ];
  });
  const end = line.at(-1);
  return end !== undefined && end.time + stepMs < beforeMs ? [...line, { ...end, time: beforeMs }] : line;
}
