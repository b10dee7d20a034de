/** Judges whether a figure still grows at the end of a long run, by its slope over the second half. Pure. */
import { type Point, slopeWithin } from "./slope.js";
import { median } from "./statistics.js";
import { groupBy } from "./support.js";
import { formatNumber, type Table } from "./table.js";

/** In a shorter run a node still fills its caches and files in the second half. */
export const GROWTH_MINUTES_MIN = 15;
const PARTS = 6;

export interface Limit {
  readonly name: string;
  /** The gain allowed over the second half, whatever its length: a leak exceeds any fixed bound in the end. */
  readonly gainMax: number;
  /** The gain allowed as a fraction of the median, if that is more than `gainMax`. */
  readonly share?: number;
  /** For a figure that oscillates with garbage collection. Only the lowest value in each of `PARTS` intervals counts. */
  readonly byLows?: boolean;
}

export interface Trend {
  readonly name: string;
  readonly median: number;
  readonly gain: number;
  readonly gainMax: number;
  readonly isFlat: boolean;
}

/** A point's `x` is its second of the run. With fewer than `pointsMin` in the second half, a figure does not count as flat. */
export function judgeGrowth(all: readonly Point[], seconds: number, limit: Limit, pointsMin: number): Trend {
  const { name, share = 0, byLows } = limit;
  const half = seconds / 2;
  const late = all.filter(({ x }) => x > half);
  const parts = groupBy(late, ({ x }) => Math.min(PARTS, Math.ceil(((x - half) / half) * PARTS)));
  const lows = [...parts.values()].map((part) => part.reduce((low, one) => (one.y < low.y ? one : low)));
  const points = byLows ? lows : late;
  const middle = median(points.map(({ y }) => y));
  const [gain, gainMax] = [slopeWithin(points) * half, Math.max(limit.gainMax, share * middle)];
  return { name, median: middle, gain, gainMax, isFlat: late.length >= pointsMin && gain <= gainMax };
}

/** Why a trend is not flat. */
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
