/**
 * Whether the nodes' resource use still grows at the end: the slope over the second half of a run. Nodes restart, and one that has
 * just started takes less: each sample is held against others of the same node at the same age, so that only growth across restarts or
 * within a long life is seen. Live memory is sampled only on the node that never restarts. Pure.
 */

import { type Point, slopeWithin } from "../../lib/slope.js";

/** The growth allowed over the second half, whatever its length: a leak exceeds any fixed bound in the end. */
const GAIN_MAX = {
  "live heap, MiB": 3,
  /** Up to 32 MiB of the log's newest entries come and go as it is cut. */
  "buffers held, MiB": 16,
  "outside of the heap, MiB": 12,
  "timers and handles": 12,
  "series of metrics": 12,
  "state file, MiB": 8,
  descriptors: 8,
  sockets: 8,
  /** Segments are whole files: one more or less of the log and of the store. */
  "disk, MiB": 48,
  /** Generous, since V8 collects late and the allocator keeps freed pages. Live memory has its own bounds above. */
  "rss, MiB": 128,
} as const;

export type Figure = keyof typeof GAIN_MAX;
export const FIGURES = Object.keys(GAIN_MAX) as readonly Figure[];

export interface Sample {
  readonly node: number;
  /** Since the run began. */
  readonly atSeconds: number;
  /** Since the node was started. */
  readonly ageSeconds: number;
  readonly values: Readonly<Partial<Record<Figure, number>>>;
}

/** Ages in one group; all above the last are one: a node that has lived so long has all its pools. */
const AGE_SECONDS = 30;
const AGE_GROUPS = 6;
const SAMPLES_MIN = 6;

export interface Trend {
  readonly figure: Figure;
  readonly mean: number;
  /** By the slope, over the second half. */
  readonly gain: number;
  readonly gainMax: number;
  readonly perHour: number;
  readonly isFlat: boolean;
}

function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}

/** `null` where there are too few samples to say anything. */
export function trendOf(samples: readonly Sample[], figure: Figure, seconds: number): Trend | null {
  const points = samples.flatMap(({ node, atSeconds, ageSeconds, values }): Point[] => {
    const y = values[figure];
    if (y === undefined || atSeconds < seconds / 2) return [];
    const age = Math.min(AGE_GROUPS, Math.floor(ageSeconds / AGE_SECONDS));
    return [{ group: `${node}/${age}`, x: atSeconds, y }];
  });
  if (points.length < SAMPLES_MIN) return null;
  const slope = slopeWithin(points);
  const gain = (slope * seconds) / 2;
  const gainMax = GAIN_MAX[figure];
  const level = mean(points.map(({ y }) => y));
  return { figure, mean: level, gain, gainMax, perHour: slope * 3_600, isFlat: gain <= gainMax };
}
