/**
 * Encodes the tables of numbers in one part of a summary file.
 *
 *     tables     JSON [[section name, bytes]...] newline deflate(section)...
 *     section    JSON [[table name, [line of each column]]...] (newline JSON column)...
 *
 * The first line of a table's name is the name of its section. Each field has its own section, so a query
 * decompresses only the fields that it needs. Equal columns of a section are stored once.
 */
import { deflateRawSync, inflateRawSync } from "node:zlib";

export type Columns = readonly Float64Array[];

function sectionOf(table: string): string {
  return table.slice(0, table.indexOf("\n"));
}

/** Returns the number in a table's cell, or NaN if the cell is empty. */
export function cell(columns: Columns, column: number, row: number): number {
  return columns[column]?.[row] ?? Number.NaN;
}

export class TableWriter {
  readonly #tables = new Map<string, number[][]>();
  #row = -1;

  /** Starts the next row of all tables. */
  nextRow(): void {
    this.#row += 1;
  }

  /** Fills the current row of a table. NaN leaves a cell empty. */
  set(table: string, values: readonly number[]): void {
    const columns = this.#tables.getOrInsert(table, []);
    values.forEach((value, at) => {
      columns[at] ??= [];
      columns[at][this.#row] = value;
    });
  }

  finish(): Buffer {
    const names = [...new Set(Array.from(this.#tables.keys(), sectionOf))];
    const sections = names.map((name) => this.#encode(name));
    const index = JSON.stringify(names.map((name, at) => [name, sections[at]?.length]));
    return Buffer.concat([Buffer.from(`${index}\n`), ...sections]);
  }

  #encode(section: string): Buffer {
    const lines: string[] = [];
    const lineOf = (column: readonly number[]): number => {
      const text = JSON.stringify(column);
      if (!lines.includes(text)) lines.push(text);
      return lines.indexOf(text);
    };
    const index = [...this.#tables]
      .filter(([name]) => sectionOf(name) === section)
      .map(([name, columns]) => [name, Array.from(columns, (column = []) => lineOf(column))]);
    return deflateRawSync([JSON.stringify(index), ...lines].join("\n"));
  }
}

/** A decompressed section. Each line is parsed when it is first needed. */
interface Section {
  readonly index: ReadonlyMap<string, readonly number[]>;
  readonly lines: (string | Float64Array)[];
}

export class TableReader {
  readonly #sections = new Map<string, Buffer | Section>();
  readonly #tables = new Map<string, Columns>();

  constructor(bytes: Buffer) {
    let at = bytes.indexOf("\n") + 1;
    const index: [name: string, length: number][] = JSON.parse(bytes.toString("utf8", 0, at));
    for (const [name, length] of index) {
      this.#sections.set(name, bytes.subarray(at, at + length));
      at += length;
    }
  }

  /** Returns the columns of a table, or none if there is no such table. */
  get(table: string): Columns {
    return this.#tables.get(table) ?? this.#decode(table);
  }

  #decode(table: string): Columns {
    const section = this.#section(sectionOf(table));
    const columns = section?.index.get(table)?.map((line) => columnOf(section, line)) ?? [];
    this.#tables.set(table, columns);
    return columns;
  }

  #section(name: string): Section | undefined {
    const stored = this.#sections.get(name);
    if (!Buffer.isBuffer(stored)) return stored;
    const [index = "", ...lines] = inflateRawSync(stored).toString().split("\n");
    const section: Section = { index: new Map(JSON.parse(index)), lines };
    this.#sections.set(name, section);
    return section;
  }
}

function columnOf({ lines }: Section, line: number): Float64Array {
  const stored = lines[line] ?? "[]";
  if (typeof stored !== "string") return stored;
  const values: (number | null)[] = JSON.parse(stored);
  const column = new Float64Array(values as number[]);
  for (let at = values.indexOf(null); at !== -1; at = values.indexOf(null, at + 1)) column[at] = Number.NaN;
  lines[line] = column;
  return column;
}
