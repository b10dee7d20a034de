/** Splits a CSV file into records, and numbers their lines. */

import { parse } from "csv-parse";
import { ClientFailure } from "../../base/failure.ts";
import type { SourceFile } from "../readings/source.ts";
import { normalize } from "../readings/unicode.ts";
import { Annotations, type CsvRecord } from "./annotations.ts";

const RECORD_BYTES_MAX = 1_024 * 1_024;
const LINE_BREAK = /\r\n|\r|\n/g;

/** Yields the records that are neither blank nor annotations, in batches. `width` is the number of cells that most have. */
export async function* recordsOf(
  file: SourceFile,
  separator: string,
  width = 1,
): AsyncGenerator<CsvRecord[]> {
  const parser = parse({
    delimiter: separator,
    record_delimiter: ["\r\n", "\n", "\r"],
    ltrim: true,
    relax_quotes: true,
    relax_column_count: true,
    max_record_size: RECORD_BYTES_MAX,
  });
  // Errors are read from `parser.errored` after each write.
  parser.on("error", () => undefined);
  const records: CsvRecord[] = [];
  const annotations = new Annotations();
  let line = 0;
  parser.on("data", (raw: string[]) => {
    const cells = raw.map(cleaned);
    const record = cells.some(Boolean) ? annotations.apply({ line, cells }) : null;
    if (record !== null) records.push(record);
    line += 1;
    for (const cell of raw) line += cell.match(LINE_BREAK)?.length ?? 0;
  });
  // Begin with a blank line 0 of the usual width. The parser creates an Error object for each record that is
  // not as wide as the first, which would make a file with a title many times slower.
  await new Promise((done) => parser.write(`${separator.repeat(width - 1)}\n`, done));
  for await (const chunk of file.chunks()) {
    await new Promise((done) => parser.write(chunk, done));
    yield records.splice(0);
    if (parser.errored) break;
  }
  if (!parser.errored) await new Promise((done) => parser.end().once("close", done));
  yield records;
  if (parser.errored) throw new MalformedCsv(line);
}

export class MalformedCsv extends ClientFailure {
  constructor(line: number) {
    super("input_failed", `line ${line}: a quotation mark is not closed, or the row is longer than 1 MiB`);
  }
}

/** Trims and normalizes a cell, and removes the `="..."` or apostrophe that makes a spreadsheet treat it as text. */
function cleaned(raw: string): string {
  const cell = normalize(raw.trim());
  if (!/^["'=]/.test(cell)) return cell;
  return cell.replace(/^=?"(.*)"$|^'(.*)'$|^'(?=[\d=+@-])/s, "$1$2").trim();
}
