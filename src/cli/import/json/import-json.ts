/** `jangada import json`: reads the JSON lines that `jangada import export` writes. */
import * as z from "zod";
import { ClientFailure } from "../../base/failure.ts";
import { NOT_NFC } from "../../base/unicode-form.ts";
import { parseTime } from "../csv/times.ts";
import { pathText } from "../readings/mapping.ts";
import type { ReadingOptions } from "../readings/options.ts";
import { importReadings } from "../readings/pipeline.ts";
import type { RowSink, SourceFile, SourceRow, SourceValue } from "../readings/source.ts";

/** The maximum length of a line. It is above the size of any reading that a node accepts. */
const LINE_LENGTH_MAX = 4 * 1_024 * 1_024;
/** The maximum nesting depth of a value. A node accepts 32 levels, and the request itself adds three. */
const DEPTH_MAX = 29;
/** Matches a line ending. A CR at the end of a chunk is left for the next one, which may begin with its LF. */
const LINE_END = /\r\n|\n|\r(?!$)/;
const SYNTAX =
  'expected one object on each line, such as {"topic":"a","time":"2025-01-31T18:00:00Z","value":7}';
const TIME_RULE = "the time must be like 2025-01-31T18:00:00Z, or milliseconds since 1970";

const lineSchema = z.object(
  {
    topic: z.string(SYNTAX).default(""),
    value: z.unknown().refine((value) => value !== undefined, SYNTAX),
    time: z.union([z.int(TIME_RULE), z.string()], TIME_RULE),
  },
  SYNTAX,
);

export function importJson(paths: readonly string[], given: ReadingOptions): Promise<void> {
  return importReadings(paths, { ...given, topic: given.topic ?? "{topic}" }, readLines);
}

async function readLines(file: SourceFile, sink: RowSink): Promise<void> {
  let line = 0;
  // An export is read back exactly, because a node treats two spellings of a name as different names.
  const checkSpelling = (name: string): void => {
    if (name !== name.normalize()) sink.warn(`a name ${NOT_NFC}`);
  };
  const read = (text: string): void => {
    line += 1;
    if (text.trim() === "") return;
    const row = rowOf(line, text);
    if (typeof row === "string") sink.reject(line, row);
    else {
      sink.add(row);
      for (const name of [...row.labels.values(), ...row.fields.keys()]) checkSpelling(name);
    }
  };
  let unfinished = "";
  for await (const chunk of file.chunks()) {
    const texts = `${unfinished}${chunk}`.split(LINE_END);
    unfinished = texts.pop() ?? "";
    for (const text of texts) read(text);
    if (unfinished.length > LINE_LENGTH_MAX)
      throw new ClientFailure("input_failed", `line ${line + 1} is longer than 4 MiB; ${SYNTAX}`);
  }
  read(unfinished);
}

/** Returns the row that a line describes, or the reason why the line is bad. */
function rowOf(line: number, text: string): SourceRow | string {
  const { data, error } = lineSchema.safeParse(parseOrNull(text));
  if (error) return error.issues[0]?.message ?? SYNTAX;
  const timeMs = typeof data.time === "number" ? data.time : instantOf(data.time);
  if (Number.isNaN(timeMs)) return TIME_RULE;
  const fields = new Map<string, SourceValue>();
  const paths = new Map<string, readonly string[]>();
  for (const [path, value] of fieldsOf(data.value, [])) {
    if (path.length > DEPTH_MAX) return `the value is nested more than ${DEPTH_MAX} levels deep`;
    const name = pathText(path);
    if (typeof value === "number" && !Number.isFinite(value)) return `the number in ${name} is too large`;
    fields.set(name, value);
    paths.set(name, path);
  }
  const labels = new Map([["topic", data.topic]]);
  return { line, timeMs, labels, fields, paths };
}

/** Parses a time that begins with the year and has a UTC offset. Returns NaN for any other text. */
function instantOf(text: string): number {
  const time = /^\d{4}/.test(text) ? parseTime(text) : null;
  return time?.offsetMs === undefined ? Number.NaN : time.wallMs("ymd") - time.offsetMs;
}

function parseOrNull(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}

/** Yields the fields of a payload. As on the node, an array is one value. */
function* fieldsOf(value: unknown, path: readonly string[]): Generator<[readonly string[], SourceValue]> {
  if (value === null || typeof value !== "object" || Array.isArray(value) || path.length > DEPTH_MAX)
    yield [path, value as SourceValue];
  else for (const [key, inner] of Object.entries(value)) yield* fieldsOf(inner, [...path, key]);
}
