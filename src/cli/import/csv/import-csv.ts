/** `jangada import csv`: determines how a file is written, and then converts its rows to readings. */
import { formatCount, quoted } from "../../../../common/format.ts";
import { isNoValue } from "../../../base/readings/no-value.ts";
import { listed, SERIES_MAX, tooManySeries } from "../readings/mapping.ts";
import type { NeedFlag } from "../readings/needed-flags.ts";
import type { CsvOptions } from "../readings/options.ts";
import { importReadings } from "../readings/pipeline.ts";
import { NoRows, type RowSink, type SourceFile, type SourceValue } from "../readings/source.ts";
import { withNormalizedNames } from "../readings/unicode.ts";
import { typedValueOf } from "./annotations.ts";
import { type Columns, chooseColumns } from "./columns.ts";
import { detectLayout, separatorName } from "./layout.ts";
import { isState, parseNumber } from "./numbers.ts";
import { RepeatedHours } from "./repeated-hours.ts";
import { Survey } from "./survey.ts";
import { type DataRow, notATime, type RowVisitor, Table } from "./table.ts";
import { isEndName } from "./time-columns.ts";
import type { TimeFormat } from "./times.ts";
import { chooseZone, type FileZone, instantsOf } from "./zones.ts";

/** The column roles and cell formats of a CSV file, as detected or as set by flags. */
interface Dialect extends Columns {
  readonly format: TimeFormat;
  /** The zone of local times, or `undefined` if the file has none. */
  readonly zone: FileZone | undefined;
  /** The offset subtracted from each row's time: one second with `--interval-end`, and otherwise 0. */
  readonly earlierMs: number;
}

export function importCsv(paths: readonly string[], flags: CsvOptions): Promise<void> {
  const given = withNormalizedNames(flags);
  // The reader applies `--where` itself, so that excluded rows affect neither detection nor validation.
  return importReadings(paths, { ...given, where: [] }, (file, sink) => readCsv(file, sink, given));
}

async function readCsv(file: SourceFile, sink: RowSink, given: CsvOptions): Promise<void> {
  const table = new Table(file, await detectLayout(file, given), given);
  const need: NeedFlag = (flag, message) => sink.need(flag, message);
  if (table.layout.timeDoubt !== undefined) need("time", table.layout.timeDoubt);
  const survey = new Survey(table);
  await table.scan(survey);
  const columns = chooseColumns(table, survey, given, need);
  if (given.where && columns.values.length === 0)
    throw new NoRows("flag --where: no row with a value matches");
  const format = given["time-format"] ?? survey.timeFormat(need);
  const local = format === "unix" ? undefined : survey.withoutOffset;
  const zone = local && chooseZone(table.layout.timeHeading, given, need);
  if (local !== undefined && zone === undefined)
    need(
      "zone",
      `line ${local.line}: the time ${local.timeText} has no UTC offset; name its time zone, as in --zone Europe/Berlin or --zone UTC`,
    );
  const dialect = { ...columns, format, zone, earlierMs: given["interval-end"] ? 1_000 : 0 };
  for (const text of descriptionOf(table, dialect)) sink.describe(text);
  const converter = new RowConverter(table, dialect, sink);
  await table.scan(converter);
  converter.finish();
  warnOfLikelyMistakes(table, survey, dialect, sink);
}

function warnOfLikelyMistakes(
  { layout, names }: Table,
  survey: Survey,
  { values, earlierMs, warning }: Dialect,
  sink: RowSink,
): void {
  if (warning !== undefined) sink.warn(warning);
  const end = layout.timeColumns.map((at) => names[at] ?? "").find(isEndName);
  if (end !== undefined && survey.hasClock && earlierMs === 0)
    sink.warn(
      `if ${quoted(end)} is the end of each interval, pass --interval-end, or the last interval of a day counts in the next day`,
    );
  for (const { at, name } of values) {
    const sentinel = survey.columns[at]?.sentinel;
    if (sentinel !== undefined)
      sink.warn(
        `${sentinel} in ${quoted(name)} is read as a number; if it means no value, pass --missing=${sentinel}`,
      );
  }
}

function descriptionOf({ layout, names }: Table, { values, format, zone }: Dialect): string[] {
  const timeNames = layout.timeColumns.map((at) => names[at] ?? "");
  const others = names.filter(
    (name) => !timeNames.includes(name) && !values.some((value) => value.name === name),
  );
  return [
    `separator: ${separatorName(layout.separator)}`,
    `header: ${layout.headerLine === 0 ? "none" : `line ${layout.headerLine}`}`,
    `time: ${listed(timeNames)} (${format}, ${zone?.name ?? "zone given by each time"})`,
    `decimal mark: ${[...new Set(values.map(({ mark }) => mark))].join(" and ") || "none"}`,
    ...(others.length > 0 ? [`columns not stored: ${listed(others)}`] : []),
  ];
}

class RowConverter implements RowVisitor {
  readonly #table: Table;
  readonly #dialect: Dialect;
  readonly #sink: RowSink;
  readonly #hours: RepeatedHours;
  /** For each sensor, the unit of the first number in each column. */
  readonly #units = new Map<string, string[]>();
  #skippedLines = 0;
  #firstSkippedLine = 0;
  #missingCells = 0;
  /** The first line of text since the last row of data. */
  #textLine: number | undefined;

  constructor(table: Table, dialect: Dialect, sink: RowSink) {
    this.#table = table;
    this.#dialect = dialect;
    this.#sink = sink;
    this.#hours = new RepeatedHours(sink);
  }

  row(row: DataRow): void {
    if (this.#textLine !== undefined)
      this.bad(
        this.#textLine,
        "this text between the rows may begin another sensor's table; if so, split the file",
      );
    this.#textLine = undefined;
    const cause = row.isSelected ? this.#convert(row) : undefined;
    if (cause !== undefined) this.bad(row.line, cause);
  }

  bad(line: number, cause: string): void {
    this.#sink.reject(line, cause);
  }

  skipped(line: number, isTotal: boolean): void {
    if (!isTotal) this.#textLine ??= line;
    this.#skippedLines += 1;
    this.#firstSkippedLine ||= line;
  }

  finish(): void {
    this.#hours.finish();
    if (this.#missingCells > 0)
      this.#sink.describe(`without a value: ${formatCount(this.#missingCells, "cell")}`);
    if (this.#skippedLines > 0)
      this.#sink.describe(
        `skipped as totals or text: ${formatCount(this.#skippedLines, "line")}, first line ${this.#firstSkippedLine}`,
      );
  }

  /** Converts a CSV row to a reading and emits it. Returns an error message if the row is invalid. */
  #convert(row: DataRow): string | undefined {
    const { line, cells, time, timeText } = row;
    const { format, zone, fieldNameAt, earlierMs } = this.#dialect;
    const wallMs = time.wallMs(format);
    if (Number.isNaN(wallMs)) return notATime(timeText);
    const labels = new Map(this.#dialect.labels.map(({ name, at }) => [name, cells[at] ?? ""]));
    const fieldName = fieldNameAt === undefined ? undefined : cells[fieldNameAt];
    const sensor = [fieldName, ...labels.values()].join("\0");
    const fields = this.#fieldsOf(row, this.#unitsOf(sensor), fieldName);
    if (typeof fields === "string") return fields;
    const instants =
      zone === undefined || time.offsetMs !== undefined
        ? [wallMs - (time.offsetMs ?? 0)]
        : instantsOf(zone, wallMs, time.hasClock);
    const [timeMs, laterMs] = instants.map((instant) => instant - earlierMs);
    if (timeMs !== undefined) this.#hours.add(sensor, { line, timeMs, labels, fields }, laterMs);
    else if (![...fields.values()].every(isNoValue))
      return `${timeText} does not exist in ${zone?.name}, because the clocks go forward; if the device ignores daylight saving time, pass a fixed offset such as --zone UTC+01:00`;
    return undefined;
  }

  #unitsOf(sensor: string): string[] {
    const units = this.#units.get(sensor) ?? [];
    if (this.#units.set(sensor, units).size > SERIES_MAX) throw tooManySeries();
    return units;
  }

  /** Parses a row's cells into values by field name. Returns an error message if a cell is invalid. */
  #fieldsOf(
    { cells, types }: DataRow,
    units: string[],
    fieldName: string | undefined,
  ): Map<string, SourceValue> | string {
    const fields = new Map<string, SourceValue>();
    for (const { at, name, mark, allowsText } of this.#dialect.values) {
      const cell = cells[at] ?? "";
      const number = parseNumber(cell);
      const typed = typedValueOf(cell, types?.[at]);
      if (this.#table.isMissing(cell, types?.[at])) {
        this.#missingCells += 1;
        // An empty cell is an absent field. A column of text keeps its word, such as `error`.
        if (cell !== "") fields.set(fieldName || name, allowsText && isNoValue(cell) ? cell : null);
      } else if (typed !== undefined) fields.set(fieldName || name, typed);
      else if (number !== null && Number.isFinite(number[mark]) && !(allowsText && number.unit)) {
        // Grafana writes 900 W and 1.2 kW in one column. Zero is often written without its unit.
        if (number[mark] !== 0) units[at] ??= number.unit;
        if (number[mark] !== 0 && number.unit !== units[at])
          return `${cell} in ${quoted(name)} has another unit than the earlier rows (${units[at] || "none"}); export the values unformatted`;
        fields.set(fieldName || name, number[mark]);
      } else if (allowsText || isState(cell)) fields.set(fieldName || name, cell);
      else if (number !== null)
        return `${cell} in ${quoted(name)} is not a number with a decimal ${mark}; check --decimal`;
      else return `${quoted(cell)} in ${quoted(name)} is not a number; see --missing, --text and --ignore`;
    }
    return fields;
  }
}
