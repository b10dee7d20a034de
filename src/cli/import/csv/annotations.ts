/** Reads the rows `#datatype`, `#group` and `#default`, which precede each table of InfluxDB's annotated CSV. */
import type { SourceValue } from "../readings/source.js";

const ANNOTATION = /^#(datatype|group|default)(?: +(.*))?$/;

export class Annotations {
  /** The type of each column of the current table. A string that identifies the series has the type `tag`. */
  types: readonly string[] | undefined;
  /** The annotation rows of the current table, by name. */
  readonly #rows = new Map<string, readonly string[]>();
  #isInTable = false;

  /** Takes the file's next record, and returns whether it is an annotation. */
  take(cells: readonly string[]): boolean {
    // The CSV for `influx write` has no column for the annotation's name, which a space follows instead.
    const [, name, first = ""] = (cells.length > 1 && ANNOTATION.exec(cells[0] ?? "")) || [];
    if (name !== undefined && this.#isInTable) this.#rows.clear();
    this.#isInTable = name === undefined;
    if (name === undefined) return false;
    this.#rows.set(name, [first, ...cells.slice(1)]);
    const group = this.#rows.get("group");
    this.types = this.#rows
      .get("datatype")
      ?.map((type, at) => (type === "string" && group?.[at] === "true" ? "tag" : type));
    return true;
  }

  /** Returns a row's cells, with the default of its column in each empty one. */
  withDefaults(cells: readonly string[]): readonly string[] {
    const defaults = this.#rows.get("default");
    return defaults === undefined ? cells : cells.map((cell, at) => cell || (defaults[at] ?? ""));
  }
}

export function isTextType(type: string | undefined): boolean {
  return type === "string" || type === "tag";
}

/** Returns a cell's value as line protocol would give it, or `undefined` if its type does not decide. */
export function typedValueOf(cell: string, type: string | undefined): SourceValue | undefined {
  if (isTextType(type)) return cell;
  if (type === "boolean" && /^(?:true|false)$/.test(cell)) return cell === "true";
  if ((type === "long" || type === "unsignedLong") && /^-?\d+$/.test(cell))
    return Number.isSafeInteger(Number(cell)) ? Number(cell) : cell;
  return undefined;
}
