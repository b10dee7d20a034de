/** Decides whether a figure still grows at the end of a long run, from its slope over the second half. It does no I/O. */
import { type Point, slopeWithin } from "./slope.ts";
import { median } from "./statistics.ts";
import { groupBy } from "./support.ts";
import { formatNumber, type Table } from "./table.ts";

/** The shortest run that can be checked for growth. In a shorter run, a node is still filling its caches and files in the second half. */
export const GROWTH_MINUTES_MIN = 15;
const PARTS = 6;

export interface Limit {
  readonly name: string;
  /** The growth allowed over the second half of a run. It does not depend on the run's length, because a leak eventually exceeds any bound. */
  readonly gainMax: number;
  /** Whether only the lowest value in each of `PARTS` intervals counts. This suits a figure with large outliers. */
  readonly byLows?: boolean;
}

export interface Trend {
  readonly name: string;
  readonly median: number;
  readonly gain: number;
  readonly gainMax: number;
  readonly isFlat: boolean;
}

/** Computes a figure's trend. A point's `x` is in seconds. The check fails if the second half has fewer than `pointsMin` points. */
export function judgeGrowth(all: readonly Point[], seconds: number, limit: Limit, pointsMin: number): Trend {
  const { name, gainMax, byLows } = limit;
  const half = seconds / 2;
  const late = all.filter(({ x }) => x > half);
  const parts = groupBy(late, ({ x }) => Math.min(PARTS, Math.ceil(((x - half) / half) * PARTS)));
  const lows = [...parts.values()].map((part) => part.reduce((low, one) => (one.y < low.y ? one : low)));
  const points = byLows ? lows : late;
  const middle = median(points.map(({ y }) => y));
  const gain = slopeWithin(points) * half;
  return { name, median: middle, gain, gainMax, isFlat: late.length >= pointsMin && gain <= gainMax };
}

/** Describes why a figure failed the growth check. */
export function describeGrowth({ name, gain, gainMax }: Trend): string {
  return gain > gainMax
    ? `${name}: gained ${formatNumber(gain)}, where ${formatNumber(gainMax)} are allowed`
    : `${name}: too few samples`;
}

export function trendTable(trends: readonly Trend[]): Table {
  return {
    title: "The second half",
    columns: ["second half", "median", "gain", "allowed", "level"],
    rows: trends.map((trend) => [
      trend.name,
      ...[trend.median, trend.gain, trend.gainMax].map((value) =>
        formatNumber(value).replace(/^-(0\.0)$/, "$1"),
      ),
      trend.isFlat ? "yes" : "NO",
    ]),
  };
}
