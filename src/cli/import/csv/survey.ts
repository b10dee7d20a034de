/**
 * The first pass over a CSV file, which collects evidence for the date format, the decimal mark and the type
 * of each column. It reads every row, because the first day after the 12th or the first fraction may be late.
 */
import { ConfigError } from "../../../base/errors.ts";
import type { NeedFlag } from "../readings/needed-flags.ts";
import { isState, parseNumber } from "./numbers.ts";
import type { DataRow, Table } from "./table.ts";
import { DETECTED_FORMATS, isClock, isDate, type TimeFormat } from "./times.ts";

/** Matches the numbers that weather stations and loggers write for a missing value, such as -999. */
const SENTINEL = /^-9{3,5}(?:[.,](?:00?|9+))?$/;

/** The number of cells of each type in a column. */
export class ColumnEvidence {
  /** Numbers, and states such as `on`. */
  values = 0;
  times = 0;
  texts = 0;
  /** Numbers that can be read only with a decimal point. */
  point = 0;
  /** Numbers that can be read only with a decimal comma. */
  comma = 0;
  /** The first number whose value depends on the decimal mark, such as 1,234. */
  ambiguous: { readonly line: number; readonly cell: string } | undefined;
  /** Whether the cells are not all the same. */
  varies = false;
  #firstCell: string | undefined;
  #sentinel: string | undefined;
  #hasLargeNegative = false;

  /** A cell such as -999 that probably means no value, because no other number in the column is near it. */
  get sentinel(): string | undefined {
    return this.#hasLargeNegative ? undefined : this.#sentinel;
  }

  /** Counts a cell. `type` is the type that the file states for it, if any. */
  add(cell: string, line: number, type: string | undefined): void {
    this.#firstCell ??= cell;
    this.varies ||= cell !== this.#firstCell;
    if (type === "tag") {
      this.texts += 1;
      return;
    }
    if (SENTINEL.test(cell)) this.#sentinel ??= cell;
    else this.#hasLargeNegative ||= /^-\d{3}/.test(cell);
    // More digits than a double can hold are an identifier, such as the number of a metering point.
    const number = /^\d{17,}$/.test(cell) ? null : parseNumber(cell);
    if (number !== null || isState(cell)) this.values += 1;
    else if (isClock(cell) || isDate(cell)) this.times += 1;
    else this.texts += 1;
    if (number === null || number.point === number.comma || type === "string") return;
    if (Number.isNaN(number.comma) || type === "double") this.point += 1;
    else if (Number.isNaN(number.point)) this.comma += 1;
    else this.ambiguous ??= { line, cell };
  }
}

export class Survey {
  readonly columns: ColumnEvidence[] = [];
  /** The first row whose time has no UTC offset. */
  withoutOffset: DataRow | undefined;
  hasClock = false;
  readonly #table: Table;
  /** For each format, the first row that has a valid time, but not in that format. */
  readonly #counterexamples = new Map<TimeFormat, DataRow>();
  /** For each pair of formats, such as "dmy mdy", the first row that they read differently. */
  readonly #differences = new Map<string, DataRow>();
  /** The highest number in the first column, including the rows that `--where` excludes. */
  #highestFirstCell = 0;
  #lastLine = 0;

  constructor(table: Table) {
    this.#table = table;
  }

  /**
   * Whether the first column has only the names or numbers of the rows. A number above the count of the rows may
   * be a meter's reading, although a filtered data frame has such row numbers too.
   */
  get hasRowNames(): boolean {
    const { omitsFirstName, mayHaveRowNumbers, headerLine } = this.#table.layout;
    return omitsFirstName || (mayHaveRowNumbers && this.#highestFirstCell <= this.#lastLine - headerLine);
  }

  row(row: DataRow): void {
    this.#addTime(row);
    this.#highestFirstCell = Math.max(this.#highestFirstCell, Number(row.cells[0]) || 0);
    this.#lastLine = row.line;
    if (!row.isSelected) return;
    for (const [at, cell] of row.cells.entries()) {
      if (this.#table.layout.timeColumns.includes(at) || this.#table.isMissing(cell, row.types?.[at]))
        continue;
      this.columns[at] ??= new ColumnEvidence();
      this.columns[at].add(cell, row.line, row.types?.[at]);
    }
  }

  /** Returns the format that fits all times. Throws `ConfigError` if none does. */
  timeFormat(need: NeedFlag): TimeFormat {
    const fitting = DETECTED_FORMATS.filter((format) => !this.#counterexamples.has(format));
    const stated = formatInHeading(this.#table.layout.timeHeading);
    if (stated !== undefined && fitting.includes(stated)) return stated;
    const [format, ...others] = fitting;
    if (format === undefined) {
      const rows = [...new Set(this.#counterexamples.values())];
      throw new ConfigError(
        `the dates have different formats: ${rows.map(({ line, timeText }) => `${timeText} on line ${line}`).join(", ")}; correct the file, or choose with --time-format`,
      );
    }
    const row = others.map((other) => this.#differences.get(`${format} ${other}`)).find(Boolean);
    if (row === undefined) return format;
    const choices = fitting.map(
      (choice) =>
        `--time-format ${choice} for ${new Date(row.time.wallMs(choice)).toUTCString().slice(5, 16)}`,
    );
    need(
      "time-format",
      `line ${row.line}: the date ${row.timeText} is ambiguous; pass ${choices.join(", or ")}`,
    );
    return format;
  }

  #addTime(row: DataRow): void {
    if (row.time.offsetMs === undefined) this.withoutOffset ??= row;
    this.hasClock ||= row.time.hasClock;
    const results = DETECTED_FORMATS.map((format) => ({ format, wallMs: row.time.wallMs(format) }));
    const valid = results.filter(({ wallMs }) => !Number.isNaN(wallMs));
    if (valid.length === 0) return;
    for (const { format, wallMs } of results) {
      if (this.#counterexamples.has(format)) continue;
      if (Number.isNaN(wallMs)) this.#counterexamples.set(format, row);
      for (const other of valid) {
        if (other.wallMs === wallMs) continue;
        const pair = `${format} ${other.format}`;
        if (!this.#differences.has(pair)) this.#differences.set(pair, row);
      }
    }
  }
}

function formatInHeading(heading: string): TimeFormat | undefined {
  if (/\b(?:d+\Wm+\Wyy|tt\.mm\.jj)/i.test(heading)) return "dmy";
  if (/\bm+\Wd+\Wyy/i.test(heading)) return "mdy";
  return /yy\W?mm\W?dd/i.test(heading) ? "ymd" : undefined;
}
