/** Separates the data rows of a CSV file from titles, comments, totals and repeated headers. */
import { quoted } from "../../../../common/format.ts";
import { isNoValue } from "../../../base/readings/no-value.ts";
import { RowFilter } from "../readings/mapping.ts";
import type { CsvOptions } from "../readings/options.ts";
import type { SourceFile } from "../readings/source.ts";
import { type CsvRecord, isTextType } from "./annotations.ts";
import {
  COLUMNS_MAX,
  HOME_ASSISTANT_COLUMNS,
  isHomeAssistant,
  type Layout,
  namesOf,
  tooWide,
} from "./layout.ts";
import { parseNumber } from "./numbers.ts";
import { recordsOf } from "./records.ts";
import { parseTime, timeTextOf, type WrittenTime } from "./times.ts";

const TOTAL = /^(?:(?:grand |sub)?tota+l[es]?|sum|summe|gesamt\w*|average|mean|min(?:imum)?|max(?:imum)?)\b/i;

export interface DataRow extends CsvRecord {
  readonly timeText: string;
  readonly time: WrittenTime;
  /** Whether the row meets the conditions of `--where`. */
  readonly isSelected: boolean;
}

export interface RowVisitor {
  row(row: DataRow): void;
  bad?(line: number, cause: string): void;
  /** Receives a total or a line of text between or below the data. */
  skipped?(line: number, isTotal: boolean): void;
}

export class Table {
  readonly layout: Layout;
  /** The names of the columns. A further header in the file may add to them. */
  readonly names: string[];
  readonly filter: RowFilter;
  readonly #file: SourceFile;
  readonly #missing: readonly string[];

  constructor(file: SourceFile, layout: Layout, given: CsvOptions) {
    this.#file = file;
    this.layout = layout;
    this.names = [...layout.names];
    this.filter = new RowFilter(given.where);
    this.#missing = given.missing ?? [];
  }

  /**
   * Returns whether a cell has no value. `--missing=-999` also covers `-999.0`. In a column of the
   * type text, a word such as `none` is a value.
   */
  isMissing(cell: string, type: string | undefined): boolean {
    return (
      (isTextType(type) ? cell === "" : isNoValue(cell)) ||
      this.#missing.some((text) => text === cell || text === cell.replace(/[.,]00?$/, ""))
    );
  }

  /** Reads the whole file. The cells of each row are passed in the order of `names`. */
  async scan(visitor: RowVisitor): Promise<void> {
    const { separator, width, preamble, timeColumns, headerLine } = this.layout;
    const preambleTexts = new Set(preamble.map(({ cells }) => cells.join()));
    const cellsMin = isHomeAssistant(this.names)
      ? 1 + this.names.findLastIndex((name) => HOME_ASSISTANT_COLUMNS.includes(name))
      : width;
    let header = this.layout.names;
    let order: readonly number[] | undefined;
    const ordered = (cells: readonly string[]): readonly string[] =>
      order?.map((at) => cells[at] ?? "") ?? cells;
    for await (const records of recordsOf(this.#file, separator, width)) {
      for (const { line, cells: written, types: writtenTypes, timeHeading = "" } of records) {
        if (line <= headerLine) continue;
        const cells = ordered(written);
        const timeText = timeTextOf(cells, timeColumns);
        const time = parseTime(timeText);
        const isSelected = this.filter.accepts((name) => cells[this.names.indexOf(name)]);
        if (time !== null) {
          const types = writtenTypes && ordered(writtenTypes);
          const isShort = written.length < Math.min(header.length, cellsMin);
          if (timeHeading !== this.layout.annotatedHeading)
            visitor.bad?.(
              line,
              "this table has another time zone or date format than the first; split the file",
            );
          else if (!isShort && written.findLastIndex(Boolean) < header.length)
            visitor.row({ line, cells, timeText, time, isSelected, types });
          else
            visitor.bad?.(
              line,
              `the row has ${written.length} cells, but the file has ${header.length} columns`,
            );
        } else if (this.#isHeader(written)) {
          header = namesOf(this.layout.omitsFirstName ? ["", ...written] : written);
          order = this.#orderOf(header);
        } else if (written[0]?.startsWith("#") || preambleTexts.has(written.join())) continue;
        else if (isRemark(written, timeText)) visitor.skipped?.(line, isTotal(written, timeText));
        else if (isSelected) visitor.bad?.(line, notATime(timeText));
      }
    }
  }

  #isHeader(cells: readonly string[]): boolean {
    return this.layout.timeColumns.every((column) => cells.includes(this.names[column] ?? ""));
  }

  /** Adds the new names of a further header, and returns the position of each known name in that header. */
  #orderOf(header: readonly string[]): number[] {
    if (header.length > COLUMNS_MAX || this.names.length > COLUMNS_MAX) throw tooWide();
    this.names.push(...header.filter((name) => !this.names.includes(name)));
    return this.names.map((name) => header.indexOf(name));
  }
}

export function notATime(text: string): string {
  return `${quoted(text)} is not a valid date and time; check --time and --time-format`;
}

function isTotal(cells: readonly string[], timeText: string): boolean {
  return TOTAL.test(timeText) || TOTAL.test(cells.find(Boolean) ?? "");
}

/** Returns whether a row without a time is a total, or a line of text such as a footnote. */
function isRemark(cells: readonly string[], timeText: string): boolean {
  if (/^\d/.test(timeText)) return false;
  const [first = "", second] = cells.filter(Boolean);
  return (
    isTotal(cells, timeText) ||
    (second === undefined && parseNumber(first) === null && !/[,;\t]\d/.test(first))
  );
}
