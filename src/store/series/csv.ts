/** Formats a time series as rows of text, for the HTTP route and the command line. The functions are pure. */
import type { LocalTime } from "./local-time.ts";
import type { AggregatedPoint, SeriesKind } from "./points.ts";

export type SeriesColumn = Exclude<keyof AggregatedPoint, "time">;

export function seriesColumnsOf(kind: SeriesKind, hasSum: boolean): readonly SeriesColumn[] {
  const more = {
    counter: ["increase", "estimated"],
    state: ["integral"],
    reading: hasSum ? ["sum"] : [],
  } as const;
  return ["count", "min", "max", "mean", "last", ...(more[kind] as readonly SeriesColumn[])];
}

export function cellsOf(
  point: AggregatedPoint,
  columns: readonly SeriesColumn[],
  local: LocalTime,
): string[] {
  return [local.text(point.time), ...columns.map((column) => String(point[column] ?? false))];
}
