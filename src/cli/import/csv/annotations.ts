/**
 * Applies the annotations of InfluxDB's CSV to its records. They are rows such as `#datatype` above each table,
 * or parts of the header's cells, as in `temp|double`. Other files pass through unchanged.
 */
import { isNoValue } from "../../../base/readings/no-value.ts";
import type { SourceValue } from "../readings/source.ts";
import { isDate, parseTime } from "./times.ts";

const ANNOTATION = /^#(datatype|group|default|constant|concat|timezone)(?: +(.*))?$/;
const TYPES =
  "measurement|tag|field|ignored|ignore|string|double|long|unsignedLong|boolean|duration|base64Binary|dateTime|time";
const TYPE = new RegExp(`^(?:${TYPES})(?::|$)`, "i");
/** Splits a header's cell into the column's name, its type and its default. */
const TYPED_NAME = new RegExp(`^([^|]*?) *\\| *((?:${TYPES})(?::[^|]*)?)(?:\\|(.*))?$`, "i");
const ALIASES: Readonly<Record<string, string>> = { measurement: "tag", time: "dateTime", ignore: "ignored" };
const HEADINGS = { ymd: "yyyy-mm-dd", dmy: "dd-mm-yyyy", mdy: "mm-dd-yyyy" } as const;

export interface CsvRecord {
  /** The line on which the record begins. */
  readonly line: number;
  readonly cells: readonly string[];
  /** The type of each cell, if the file states it. */
  readonly types?: readonly string[] | undefined;
  /** The date format and the time zone that the file's annotations state, as a column's heading would. */
  readonly timeHeading?: string | undefined;
}

interface AnnotatedColumn {
  readonly name: string;
  /** The type without its format. A string that identifies the series has the type `tag`. */
  readonly type: string;
  /** What follows the type's colon, such as the decimal mark. */
  readonly format: string;
  readonly fallback: string;
}

/** A column that `#constant` or `#concat` adds. Only the latter's text has placeholders for other columns. */
interface AddedColumn extends AnnotatedColumn {
  readonly isTemplate: boolean;
}

export class Annotations {
  /** The rows `#datatype`, `#group`, `#default` and `#timezone` of the current table, by name. */
  readonly #rows = new Map<string, readonly string[]>();
  #added: AddedColumn[] = [];
  /** The columns in the header of the current table, if it is annotated. */
  #columns: readonly AnnotatedColumn[] | undefined;
  #header = "";
  #facts: Pick<CsvRecord, "types" | "timeHeading"> = {};
  #awaitsHeader = false;

  /** Takes the file's next record, and returns it as plain CSV would have it, or `null` for an annotation. */
  apply(record: CsvRecord): CsvRecord | null {
    const { line, cells } = record;
    if (cells[0]?.startsWith("#")) return this.#takeAnnotation(cells) ? null : record;
    const isHeader =
      this.#awaitsHeader ||
      cells.some((cell) => cell.includes("|") && TYPED_NAME.test(cell)) ||
      (this.#columns !== undefined && cells.join() === this.#header);
    this.#awaitsHeader = false;
    if (isHeader && !cells.some(isDate)) return { line, cells: this.#takeHeader(cells) };
    return this.#columns === undefined
      ? record
      : { line, cells: this.#cellsOf(cells, this.#columns), ...this.#facts };
  }

  #takeAnnotation([head = "", ...rest]: readonly string[]): boolean {
    // The CSV for `influx write` has no column for the annotation's name, which a space follows instead.
    const [, name, first] = ANNOTATION.exec(head) ?? [];
    if (name === undefined || (rest.length === 0 && name !== "timezone")) return false;
    const values = first === undefined ? rest : [first, ...rest];
    const isAdded = name === "constant" || name === "concat";
    if (isAdded && !TYPE.test(values[0] ?? "")) return false;
    if (!this.#awaitsHeader) {
      this.#rows.clear();
      this.#added = [];
    }
    this.#awaitsHeader = true;
    if (isAdded) this.#added.push(addedColumnOf(values, name === "concat"));
    else this.#rows.set(name, name === "timezone" ? values : [first ?? "", ...rest]);
    return true;
  }

  #takeHeader(cells: readonly string[]): string[] {
    const stated = (annotation: string, at: number): string => this.#rows.get(annotation)?.[at] ?? "";
    this.#header = cells.join();
    this.#columns = cells.map((cell, at) => {
      const [, name = cell, type = stated("datatype", at), fallback = stated("default", at)] =
        TYPED_NAME.exec(cell) ?? [];
      return columnOf(name, type === "string" && stated("group", at) === "true" ? "tag" : type, fallback);
    });
    const all = [...this.#columns, ...this.#added];
    const layout = all.findLast(({ type }) => type === "dateTime")?.format ?? "";
    const zone = stated("timezone", 0).replace(/^[+-]/, "UTC$&");
    this.#facts = {
      types: all.map(({ type }) => type),
      timeHeading: `${dateHeadingOf(layout)} ${zone}`.trim(),
    };
    return all.map(({ name }) => name);
  }

  #cellsOf(written: readonly string[], columns: readonly AnnotatedColumn[]): string[] {
    const filled = written.map((cell, at) => cell || (columns[at]?.fallback ?? ""));
    const cells = filled.map((cell, at) => plainCell(cell, columns[at]));
    const fill = (placeholder: string, name: string): string =>
      filled[columns.findIndex((column) => column.name === name)] ?? placeholder;
    const added = this.#added.map((column) =>
      plainCell(
        column.isTemplate ? column.fallback.replace(/\$\{([^}]*)\}/g, fill) : column.fallback,
        column,
      ),
    );
    // A short row stays short, so that it is reported.
    return cells.length < columns.length ? cells : cells.toSpliced(columns.length, 0, ...added);
  }
}

function columnOf(name: string, written: string, fallback: string): AnnotatedColumn {
  const [word = "", ...format] = written.split(":");
  const type = TYPES.split("|").find((known) => known.toLowerCase() === word.toLowerCase()) ?? word;
  return { name, type: ALIASES[type] ?? type, format: format.join(":"), fallback };
}

/** Parses `TYPE,NAME,TEXT`. The measurement and the time need no name. */
function addedColumnOf(
  [type = "", name = "", text = ""]: readonly string[],
  isTemplate: boolean,
): AddedColumn {
  const implied = type === "measurement" ? type : "time";
  const column = text === "" ? columnOf(implied, type, name) : columnOf(name || implied, type, text);
  return { ...column, isTemplate };
}

/** Describes the order of a date layout in Go's notation, which shows how 2 January 2006 is written. */
function dateHeadingOf(layout: string): string {
  const time = parseTime(layout.replace("_2", "2").replace(/(?:[T ,]+(?:15|0?3)[:.]?04|150405).*/, ""));
  const orders = Object.keys(HEADINGS) as (keyof typeof HEADINGS)[];
  const order = orders.find((format) => time?.wallMs(format) === Date.UTC(2006, 0, 2));
  return order === undefined ? "" : HEADINGS[order];
}

/** Rewrites a cell from its column's format. The cells of an ignored column become empty. */
function plainCell(cell: string, column: AnnotatedColumn | undefined): string {
  if (column?.type === "ignored") return "";
  if (column === undefined || cell === "") return cell;
  if (column.type === "boolean") return plainBoolean(cell, column.format);
  const [mark, ...separators] = column.format.replace(/^strict/, "");
  if (mark === undefined || !isNumberType(column.type) || isNoValue(cell)) return cell;
  return [...cell.replace(/\s/g, "")]
    .filter((character) => !separators.includes(character))
    .join("")
    .replace(mark, ".");
}

/** `format` lists the words for true and for false, as in `y,Y:n,N`. An empty list stands for all others. */
function plainBoolean(cell: string, format: string): string {
  const [truthy = "", falsy = ""] = format.split(":");
  if (truthy.split(",").includes(cell)) return "true";
  if (falsy.split(",").includes(cell)) return "false";
  if (isNoValue(cell)) return cell;
  if (format === "") return /^[ty1]/i.test(cell) ? "true" : /^[fn0]/i.test(cell) ? "false" : cell;
  return falsy === "" ? "false" : truthy === "" ? "true" : cell;
}

export function isTextType(type: string | undefined): boolean {
  return type === "string" || type === "tag";
}

function isNumberType(type: string | undefined): boolean {
  return type === "double" || type === "long" || type === "unsignedLong";
}

/** Returns a cell's value as line protocol would give it, or `undefined` if its type does not decide. */
export function typedValueOf(cell: string, type: string | undefined): SourceValue | undefined {
  if (isTextType(type)) return cell;
  if (type === "boolean" && /^(?:true|false)$/.test(cell)) return cell === "true";
  if ((type === "long" || type === "unsignedLong") && /^-?\d+$/.test(cell))
    return Number.isSafeInteger(Number(cell)) ? Number(cell) : cell;
  return undefined;
}
