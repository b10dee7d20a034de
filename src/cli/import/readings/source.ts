/** The interface between the readers of file formats and the pipeline that imports their rows. */
import { ConfigError } from "../../../base/errors.ts";

/** A value of the file. `null` says that the sensor had none, which ends a value that a series holds. */
export type SourceValue = number | string | boolean | null | readonly unknown[];

/** Returns the length of a string or of an array's JSON, and 0 for the values that have a fixed size. */
export function textLengthOf(value: SourceValue): number {
  if (Array.isArray(value)) return JSON.stringify(value).length;
  return typeof value === "string" ? value.length : 0;
}

/** One row of a CSV file, one point of line protocol, or one line of JSON. */
export interface SourceRow {
  /** The line number in the file, starting at 1. */
  readonly line: number;
  readonly timeMs: number;
  /**
   * The names that say which sensor the row is about, such as an entity id or InfluxDB's tags. They are not
   * stored, but fill the placeholders of `--topic` and `--rename`, and `--where` tests them.
   */
  readonly labels: ReadonlyMap<string, string>;
  /** The values by their names in the file. Absent fields are left out, and numbers are finite. */
  readonly fields: ReadonlyMap<string, SourceValue>;
  /** The keys that lead to each field in the payload. By default, a field's name is its only key. */
  readonly paths?: ReadonlyMap<string, readonly string[]>;
}

/** The file to import, which can be read any number of times. */
export interface SourceFile {
  /**
   * Yields the content from its start, decompressed and converted to UTF-8, without a byte order mark. No
   * character is split between chunks.
   */
  chunks(): AsyncIterable<Buffer>;
}

/** Receives what a reader finds in a file. */
export interface RowSink {
  add(row: SourceRow): void;
  /** Reports a row that cannot be read. Nothing is imported then, unless `--skip-bad-rows` is given. */
  reject(line: number, cause: string): void;
  /** Adds a line to the description of how the file is read, such as "separator: semicolon". */
  describe(text: string): void;
  /** Reports a likely mistake that does not stop the import. */
  warn(text: string): void;
  /** Reports a flag that the file needs. The reader continues with a guess. See `NeededFlags`. */
  need(flag: string, message: string): void;
}

/** Thrown by a reader that finds nothing to import. If there are several files, this one is skipped. */
export class NoRows extends ConfigError {}

/** Reads all rows of a file. Throws `ConfigError` if the file has an unsupported layout. */
export type RowReader = (file: SourceFile, sink: RowSink) => Promise<void>;
