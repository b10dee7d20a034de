/** Detects the separator, the header and the time's columns from the first records of a CSV file. */

import { ConfigError } from "../../../base/errors.ts";
import { isNoValue } from "../../../base/readings/no-value.ts";
import type { CsvOptions } from "../readings/options.ts";
import { NoRows, type SourceFile } from "../readings/source.ts";
import type { CsvRecord } from "./annotations.ts";
import { isState, parseNumber } from "./numbers.ts";
import { MalformedCsv, recordsOf } from "./records.ts";
import { columnNamed, detectTimeColumns, isTimeName } from "./time-columns.ts";
import { isClock, isDate } from "./times.ts";

const SAMPLE_RECORDS = 200;
export const COLUMNS_MAX = 4_096;
/** The separators that are detected. The comma loses a tie, because it also occurs in numbers and dates. */
const SEPARATORS: Readonly<Record<string, string>> = { tab: "\t", semicolon: ";", pipe: "|", comma: "," };
/** Matches a cell in a row of units or column types, which some exports have below the column names. */
const UNIT =
  /^(?:|-+|\[.*\]|\(.*\)|[kMm]?(?:Wh?|VA?|A|varh?|Hz|bar|m|s|l|g)|h|°?[CF]|°|%|[hk]?Pa|ppm|m[3³]|(?:k?m|W)\/\S+|\p{Sc}|Counter|Analog|Status)$/iu;
/** Matches a cell that states the format of a column, such as `DD.MM.YYYY hh:mm`. */
const TIME_PATTERN = /^[[(]?(?:(?:dd?|mm?|yy(?:yy)?)[-./]|hh:)/i;

/** Matches the heading of row numbers: none, or what R's readr or pandas put there when they read such a file. */
const ROW_NAMES = /^(?:|\.\.\.1|Unnamed: 0)$/;

export interface Layout {
  readonly separator: string;
  /** The line of the column names, or 0 if there is none. */
  readonly headerLine: number;
  /** The titles, column names and units above the data. */
  readonly preamble: readonly CsvRecord[];
  readonly names: readonly string[];
  /** Whether the header has no cell for the first column, as R's `write.table` writes it for row names. */
  readonly omitsFirstName: boolean;
  /** Whether the first column has no name, and begins with distinct whole numbers, as R and pandas number rows. */
  readonly mayHaveRowNumbers: boolean;
  /** The number of cells in the first row of data. */
  readonly width: number;
  readonly timeColumns: readonly number[];
  /** The names and units of the time's columns, which may state their format or zone. */
  readonly timeHeading: string;
  /** The part of `timeHeading` that comes from annotations. */
  readonly annotatedHeading: string;
  /** If `timeColumns` is only a guess, the error that asks for `--time`. */
  readonly timeDoubt: string | undefined;
}

interface Sample {
  readonly separator: string;
  readonly records: readonly CsvRecord[];
  /** The syntax error that ended the sample, if any. */
  readonly error?: MalformedCsv;
}

export async function detectLayout(file: SourceFile, given: CsvOptions): Promise<Layout> {
  const { separator, records, error } = await bestSample(file, given);
  if (/^\[?\{\s*"/.test(records[0]?.cells[0] ?? ""))
    throw new ConfigError("the file is JSON, not CSV; use jangada import json");
  if (error !== undefined) throw error;
  if (records.some(({ cells }) => cells.length > COLUMNS_MAX || hasIntervalColumns(cells))) throw tooWide();
  const layout = layoutOf(records, separator, given);
  const above = records.filter(({ line }) => line < layout.headerLine);
  const dataAbove = above.filter(
    ({ cells }) => cells.some(isDate) && cells.filter(isValue).some((cell) => !isDate(cell)),
  );
  if (given.header !== undefined || dataAbove.length === 0) return layout;
  // The detected table is not the first if an earlier header has the same time columns. Otherwise, a single
  // row with a date and a number is a title, such as a meter's number with the period of the export.
  const timeNames = layout.timeColumns.map((at) => layout.names[at] ?? "");
  const [first, next] = above.filter(({ cells }) => timeNames.every((name) => cells.includes(name)));
  if (first !== undefined)
    return layoutOf(above.slice(0, next && above.indexOf(next)), separator, { ...given, header: first.line });
  if (dataAbove.length === 1) return layout;
  throw new ConfigError(
    `line ${dataAbove[0]?.line} looks like data, but a table begins on line ${layout.headerLine}; split the file, or pass --header ${layout.headerLine} to skip what is above`,
  );
}

function layoutOf(records: readonly CsvRecord[], separator: string, given: CsvOptions): Layout {
  const first = firstDataRow(records.filter(({ line }) => line > (given.header ?? 0)));
  const above = records.filter(({ line }) => line < first.line);
  const header =
    given.header === undefined ? detectHeader(above, first) : above.find(({ line }) => line === given.header);
  if (given.header && header === undefined)
    throw new ConfigError(`flag --header: line ${given.header} is empty`);
  const headerLine = header?.line ?? 0;
  const isPreamble = ({ line, cells }: CsvRecord): boolean =>
    header === undefined ? !cells.some((cell) => /^\d/.test(cell)) : line <= headerLine || isUnitRow(cells);
  const preamble = above.filter(isPreamble);
  const rows = records.filter(({ line }) => line >= first.line).map(({ cells }) => cells);
  const omitsFirstName = header !== undefined && isShifted(header.cells, rows);
  const aligned = (cells: readonly string[]): readonly string[] => (omitsFirstName ? ["", ...cells] : cells);
  const names = namesOf(aligned(header?.cells ?? first.cells.map(() => "")));
  const mayHaveRowNumbers = !omitsFirstName && ROW_NAMES.test(header?.cells[0] ?? "-") && areRowNumbers(rows);
  const annotatedTimes = first.types?.flatMap((type, at) => (type === "dateTime" ? [at] : []));
  const annotatedHeading = first.timeHeading ?? "";
  let timeDoubt: string | undefined;
  const timeColumns =
    given.time?.map((name) => columnNamed(names, name, "time")) ??
    (annotatedTimes?.length === 1 ? annotatedTimes : undefined) ??
    detectTimeColumns(names, rows, given["time-format"] === "excel", (message) => {
      timeDoubt ??= message;
    });
  const timeHeading = preamble
    .filter(({ line }) => line >= headerLine)
    .flatMap(({ cells }) => timeColumns.map((column) => aligned(cells)[column]))
    .concat(annotatedHeading)
    .join(" ");
  return {
    separator,
    headerLine,
    preamble,
    names,
    omitsFirstName,
    mayHaveRowNumbers,
    width: first.cells.length,
    timeColumns,
    timeHeading,
    annotatedHeading,
    timeDoubt,
  };
}

/**
 * Returns whether a header lacks the first column's name: the rows have one cell more, and the names of the
 * time's columns stand one to the left of the times. Empty cells at the end of a line do not count.
 */
function isShifted(header: readonly string[], rows: readonly (readonly string[])[]): boolean {
  const [row = []] = rows;
  const isTime = (cell = ""): boolean => isDate(cell) || isClock(cell);
  const nameAt = header.findIndex(isTimeName);
  if (nameAt === -1 || isTime(row[nameAt]) || !isTime(row[nameAt + 1])) return false;
  if (isTimeName(header[nameAt + 1] ?? "") && !isTime(row[nameAt + 2])) return false;
  return rows.some((cells) => cells.findLastIndex(Boolean) === header.findLastIndex(Boolean) + 1);
}

/** Returns whether the rows begin with distinct whole numbers. Lines without a number are not rows. */
function areRowNumbers(rows: readonly (readonly string[])[]): boolean {
  const numbers = rows.map(([first = ""]) => first).filter((cell) => parseNumber(cell) !== null);
  return (
    numbers.length > 0 &&
    numbers.every((cell) => /^\d+(?:\.0)?$/.test(cell)) &&
    new Set(numbers).size === numbers.length
  );
}

/** Returns a distinct name for each cell of a header. An empty cell gets a name such as `column3`. */
export function namesOf(cells: readonly string[]): string[] {
  const names = new Set<string>();
  for (const [at, cell] of cells.entries()) {
    const base = cell.replace(/[\s\p{Cc}]+/gu, " ").replace(/^# ?(?=.)/, "") || `column${at + 1}`;
    let name = base;
    for (let count = 2; names.has(name); count += 1) name = `${base} ${count}`;
    names.add(name);
  }
  return [...names];
}

/** The columns that all rows of Home Assistant's history have. Those of a thermostat add its attributes. */
export const HOME_ASSISTANT_COLUMNS: readonly string[] = ["entity_id", "state", "last_changed"];

export function isHomeAssistant(names: readonly string[]): boolean {
  return HOME_ASSISTANT_COLUMNS.every((name) => names.includes(name));
}

export function separatorName(separator: string): string {
  return Object.keys(SEPARATORS).find((name) => SEPARATORS[name] === separator) ?? JSON.stringify(separator);
}

export function tooWide(): ConfigError {
  return new ConfigError(
    "the file has one column for each time or interval, as NEM12 files do; only files with one row for each time can be imported, so export it in that layout or unpivot it in a spreadsheet",
  );
}

/** Reads the first records with each possible separator, and returns the sample that has most dates. */
async function bestSample(file: SourceFile, given: CsvOptions): Promise<Sample> {
  const count = SAMPLE_RECORDS + (given.header ?? 0);
  if (given.separator !== undefined) {
    const separator = SEPARATORS[given.separator] ?? given.separator.replace("\\t", "\t");
    if (/^[^"\r\n]$/.test(separator)) return await sampleOf(file, separator, count);
    throw new ConfigError("flag --separator: must be one character, such as ';', or the word tab");
  }
  let best: Sample = { separator: ",", records: [] };
  let bestScore = 0;
  for (const separator of Object.values(SEPARATORS)) {
    const sample = await sampleOf(file, separator, count);
    const split = sample.records.filter(({ cells }) => cells.length > 1);
    const score = split.filter(({ cells }) => cells.some(isDate)).length || split.length / (count + 1);
    if (score <= bestScore) continue;
    best = sample;
    bestScore = score;
  }
  return best;
}

async function sampleOf(file: SourceFile, separator: string, count: number): Promise<Sample> {
  const records: CsvRecord[] = [];
  try {
    for await (const batch of recordsOf(file, separator))
      if (records.push(...batch.slice(0, count - records.length)) === count) break;
    return { separator, records };
  } catch (error) {
    if (error instanceof MalformedCsv) return { separator, records, error };
    throw error;
  }
}

function isValue(cell: string): boolean {
  return parseNumber(cell) !== null || isState(cell);
}

/** Returns whether a record shows that the file has a column for each time. */
function hasIntervalColumns(cells: readonly string[]): boolean {
  // In NEM12, record type 100 is the header, and type 300 holds the intervals of one day.
  if (/^100,NEM1[23],|^300,\d{8}(?:,[^,]*){48}/.test(cells.join())) return true;
  if (cells.some(isValue)) return false;
  const dates = cells.filter(isDate).length;
  return dates >= 6 || (dates === 0 && cells.filter((cell) => /\b\d\d?:\d\d\b/.test(cell)).length >= 4);
}

/**
 * Returns the first record that is certainly data. Titles can have dates too, so it must have a value, and a
 * date in the column where most records have theirs.
 */
function firstDataRow(records: readonly CsvRecord[]): CsvRecord {
  const rows = records.filter(({ cells }) => cells.length > 1);
  const counts = new Map<number, number>();
  let column = -1;
  for (const { cells } of rows) {
    const written = cells.findIndex((cell) => isDate(cell) && !isValue(cell));
    const at = written === -1 ? cells.findIndex(isDate) : written;
    if (at === -1) continue;
    const count = (counts.get(at) ?? 0) + 1;
    counts.set(at, count);
    if (count >= (counts.get(column) ?? 0)) column = at;
  }
  const dated = rows.filter(({ cells }) => isDate(cells[column] ?? ""));
  const first =
    dated.find(({ cells }) => cells.some((cell, at) => at !== column && isValue(cell))) ??
    rows.find(({ cells }) => cells.filter(isValue).length > 1) ??
    dated[0] ??
    rows.find(({ cells }) => cells.some(isValue));
  if (first !== undefined) return first;
  throw new NoRows("found no row with a time and a value; if the file has some, name its --separator");
}

function isUnitRow(cells: readonly string[]): boolean {
  return cells.every((cell) => UNIT.test(cell) || TIME_PATTERN.test(cell) || /^(?:UTC|GMT)\S*$/.test(cell));
}

/** Returns the nearest record above the data that has names. A row of units serves if there is no other. */
function detectHeader(above: readonly CsvRecord[], first: CsvRecord): CsvRecord | undefined {
  const candidates = above.filter(({ cells }) => {
    if (
      cells.slice(1).every(isNoValue) ||
      cells.some((cell) => isClock(cell) || (isDate(cell) && !isValue(cell)))
    )
      return false;
    if (cells[0]?.startsWith("#") && cells.length !== first.cells.length) return false;
    return cells.some(isTimeName) || !cells.some((cell) => parseNumber(cell)?.unit === "");
  });
  const nearest = candidates.at(-1);
  const named = candidates.findLast(({ cells }) => !isUnitRow(cells));
  return named?.cells.length === nearest?.cells.length || named?.cells.length === first.cells.length
    ? named
    : nearest;
}
