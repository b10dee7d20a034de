/** Finds the columns of a CSV file that hold the time of each row. */
import { quoted } from "../../../../common/format.ts";
import { ConfigError } from "../../../base/errors.ts";
import { listed } from "../readings/mapping.ts";
import { parseNumber } from "./numbers.ts";
import { isClock, isDate, parseTime } from "./times.ts";

const TIME_WORD =
  /\b(?:date\w*|time(?:stamp)?|\w*datum|dat[ao]|fecha|day|tag|dag|jour|ts|epoch|unix\w*|utc|(?:uhr)?zeit(?:stempel|punkt)?|tijd\w*|tid|hour|heure|h?ora|horodat\w+|uur|start|begin\w*|from|von|van|created|changed|updated|yyyy\w*|hh)\b/;
const END_WORD = /\b(?:end|ende|endzeit|enddatum|eind\w*|stop|to|until|tot|bis|fin)\b/;
/** The names of columns that each hold one part of the time, from the largest part to the smallest. */
const PART_NAMES: readonly RegExp[] = [/^year$/i, /^month$/i, /^day$/i, /^hour$/i, /^minute$/i, /^second$/i];

/** Splits a name such as `startTime` or `last_changed` into lower-case words. */
export function wordsOf(name: string): string {
  return name.replace(/(?<=[a-z])(?=[A-Z])|_/g, " ").toLowerCase();
}

export function isTimeName(name: string): boolean {
  return TIME_WORD.test(wordsOf(name));
}

/** Returns whether the name of a time column suggests the end of an interval. Enedis calls it Horodate. */
export function isEndName(name: string): boolean {
  return END_WORD.test(wordsOf(name)) || /\bending\b|^horodate$/.test(wordsOf(name));
}

/** Returns the index of the column that a flag names. Throws `ConfigError` if there is none. */
export function columnNamed(names: readonly string[], name: string, flag: string): number {
  if (names.includes(name)) return names.indexOf(name);
  throw new ConfigError(`flag --${flag}: the file has no column ${quoted(name)}; it has ${listed(names)}`);
}

/**
 * Detects the time's columns from the column names and the first rows. Of a start and an end, it takes the
 * start. Throws `ConfigError` if there is no candidate. If there are several, it tells `onDoubt`, and guesses.
 */
export function detectTimeColumns(
  names: readonly string[],
  rows: readonly (readonly string[])[],
  isSerial: boolean,
  onDoubt: (message: string) => void,
): number[] {
  // InfluxDB 2 writes the range of the query, as `_start` and `_stop`, beside `_time`.
  if (names.includes("_time")) return [names.indexOf("_time")];
  const columnsWith = (test: (cell: string, name: string) => boolean): number[] =>
    names.flatMap((name, at) => {
      const matches = rows.filter((cells) => test(cells[at] ?? "", name));
      return 3 * matches.length >= rows.length ? [at] : [];
    });
  const dates = columnsWith((cell, name) => {
    if (parseNumber(cell) === null) return isDate(cell);
    // A meter's value can look like a Unix time, so a number counts only in a column that suggests a time.
    return (
      (isTimeName(name) || /^(?:t|column1)$/.test(name)) && (isSerial ? /^\d{5}\b/.test(cell) : isDate(cell))
    );
  });
  const date = startColumn(dates, names, onDoubt);
  if (date === undefined) return partColumns(names, rows[0] ?? []);
  const hasClock = (cell = ""): boolean =>
    !/[ T]0?0:00(?::00)?$/.test(cell) && parseTime(cell)?.hasClock === true;
  if (rows.some((cells) => hasClock(cells[date]))) return [date];

  const clocks = columnsWith((cell, name) => isClock(cell) || /^(?:time|hour|hh|uhrzeit|hora)$/i.test(name));
  const clock = startColumn(
    clocks.filter((at) => at !== date),
    names,
    onDoubt,
  );
  if (clock === undefined) return [date];
  const name = names[clock] ?? "";
  const isNamedAsTime = isTimeName(name) || name === `column${date + 2}`;
  if (isNamedAsTime && columnsWith(isClock).includes(clock)) return [date, clock];
  const flag = `--time ${quoted(names[date] ?? "")}`;
  onDoubt(
    `the column ${quoted(name)} may be the time of day; pass ${flag} --time ${quoted(name)} if it is, and only ${flag} if not`,
  );
  return columnsWith(isClock).includes(clock) ? [date, clock] : [date];
}

function startColumn(
  candidates: readonly number[],
  names: readonly string[],
  onDoubt: (message: string) => void,
): number | undefined {
  if (candidates.length <= 1) return candidates[0];
  const starts = candidates.filter((at) => !END_WORD.test(wordsOf(names[at] ?? "")));
  if (starts.length === 1) return starts[0];
  onDoubt(
    `several columns have times: ${listed(candidates.map((at) => names[at] ?? ""))}; choose with --time COLUMN, and repeat it for a date and a time of day`,
  );
  return candidates[0];
}

function partColumns(names: readonly string[], example: readonly string[]): number[] {
  const parts = PART_NAMES.map((part) => names.findIndex((name) => part.test(name)));
  const columns = parts.includes(-1) ? parts.slice(0, parts.indexOf(-1)) : parts;
  const clock = names.findIndex((name) => /^time$/i.test(name));
  if (columns.length === 3 && clock !== -1) return [...columns, clock];
  if (columns.length >= 3) return columns;
  throw new ConfigError(
    `found no date in the row ${listed(example)}; name one of the columns ${listed(names)} with --time, or pass --time-format excel for serial dates such as 46094.5`,
  );
}
