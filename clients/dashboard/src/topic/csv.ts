/** Pure functions that write a chart's data as a CSV file for spreadsheets. */

import { WHOLE } from "../../../../src/base/readings/fields.ts";
import { csvText } from "../../../../src/base/texts/csv-text.ts";
import { calendarSpan, DAY_MS, isoDate, parsePeriod } from "../periods.ts";
import type { ChartSpec, Kind } from "../pins.ts";
import type { Range } from "../ranges.ts";
import { formatClock, formatTime } from "../time-of-day.ts";
import type { Point } from "./lines.ts";
import { type ChartData, unitOfLine } from "./series.ts";

const FILE_NAME_CHARACTERS_MAX = 60;
/** Excel reads a CSV file as UTF-8 only if it begins with this mark. */
const BYTE_ORDER_MARK = "\uFEFF";

const STATISTICS: Readonly<Record<Kind, readonly Exclude<keyof Point, "estimated">[]>> = {
  reading: ["mean", "min", "max", "last"],
  counter: ["increase"],
  sum: ["sum"],
  state: ["mean", "min", "max", "last", "integral"],
};

/**
 * Returns a CSV file with a row for each step, and columns for each line. A line with estimates gets one more, which
 * marks them. If `locale` has a decimal comma,
 * the file has decimal commas and semicolons, as spreadsheets expect there.
 *
 * Spreadsheets do not recognize a time with a UTC offset. The offset therefore has its own column, which
 * distinguishes the rows of the hour that repeats in autumn.
 */
export function chartCsv(
  subject: ChartSpec,
  range: Range,
  { lines, stepMs }: ChartData,
  locale?: string,
): string {
  const hasComma = (0.5).toLocaleString(locale).includes(",");
  const numberCell = (value: number | undefined): string =>
    value === undefined ? "" : String(Number(value.toPrecision(14))).replace(".", hasComma ? "," : ".");
  // A period can begin within its first step. That row is dated at the start of the period.
  const sinceMs = parsePeriod(range)?.sinceMs ?? Number.NEGATIVE_INFINITY;
  const byTime = lines.map(
    ({ points }) => new Map(points.map((point) => [Math.max(sinceMs, point.time), point])),
  );
  const times = [...new Set(byTime.flatMap((points) => [...points.keys()]))].sort((a, b) => a - b);
  const isDaily = stepMs >= DAY_MS && times.every((time) => calendarSpan(time, "day").sinceMs === time);
  const timeCells = (time: number): string[] => {
    if (isDaily) return [isoDate(time)];
    const date = new Date(time);
    const clock = stepMs < 1_000 ? formatTime(date) : formatClock(date);
    return [`${isoDate(time)} ${clock}`, numberCell(-date.getTimezoneOffset() / 60)];
  };
  const statistics = STATISTICS[subject.kind];
  const hasEstimates = lines.map(({ points }) => points.some(({ estimated }) => estimated));
  const titles = lines.flatMap((line, nth) => {
    const name = line.field === WHOLE ? line.topic : `${line.topic} ${line.field}`;
    const unit = unitOfLine(subject, line);
    const figures = statistics.map((statistic) => {
      const suffix = unit === "" ? "" : ` (${unit}${statistic === "integral" ? "·h" : ""})`;
      return `${name} ${statistic}${suffix}`;
    });
    return [...figures, ...(hasEstimates[nth] ? [`${name} estimated`] : [])].map(csvText);
  });
  const cellsOf = (point: Point | undefined, nth: number): string[] => [
    ...statistics.map((statistic) => numberCell(point?.[statistic])),
    ...(hasEstimates[nth] ? [point?.estimated ? "yes" : ""] : []),
  ];
  const rows = times.map((time) => [
    ...timeCells(time),
    ...byTime.flatMap((points, nth) => cellsOf(points.get(time), nth)),
  ]);
  const header = [...(isDaily ? ["date"] : ["time", "UTC offset (h)"]), ...titles];
  return (
    BYTE_ORDER_MARK + [header, ...rows].map((cells) => `${cells.join(hasComma ? ";" : ",")}\r\n`).join("")
  );
}

export function csvFileName({ title, topic }: ChartSpec, range: Range): string {
  const name = `${(title || topic).slice(0, FILE_NAME_CHARACTERS_MAX)} ${range}`;
  return `${name.match(/[\p{L}\p{M}\p{N}]+/gu)?.join("-")}.csv`;
}
