/**
 * Parses InfluxDB's line protocol, in which each point has this form:
 *
 *     measurement[,tag=value]... field=value[,field=value]... timestamp
 *
 * In names and tag values, a backslash escapes a following delimiter, and is otherwise an ordinary character.
 */

import { StringDecoder } from "node:string_decoder";
import type { SourceValue } from "../readings/source.ts";
import { normalize } from "../readings/unicode.ts";

export interface Point {
  readonly measurement: string;
  readonly tags: ReadonlyMap<string, string>;
  readonly fields: ReadonlyMap<string, SourceValue>;
  /** The digits of the timestamp. A time in nanoseconds has too many for a number. */
  readonly timestamp: string;
}

export interface LineHandler {
  point(line: number, point: Point): void;
  /** Receives a comment, or a statement from the DDL section of an export. */
  comment(text: string): void;
  invalid(line: number, cause: string): void;
}

type Series = Pick<Point, "measurement" | "tags">;

/** The maximum number of characters in a point. It is four times InfluxDB's limit for a string. */
const POINT_LENGTH_MAX = 256 * 1_024;

const COMMENT = /[ \t]*(#[^\n]*|CREATE (?:DATABASE|RETENTION POLICY) [^\n]*|\r?)\n/y;
const SERIES = /[ \t]*(?![ \t])((?:[^ \n]|(?<=\\) )+)(?<!\\) +/y;
const FIELD = /((?:[^ ,=\n]|(?<=\\)[ ,=])+)(?<!\\)=(?:"((?:[^"\\]|\\.)*)"|([^ ,\r\n]*))(,?)/sy;
const TIMESTAMP = /(?: +(-?\d+))?[ \t\r]*\n/y;
/** Matches a comment or a point that is separated from the next one by a carriage return alone. */
const CR_LINE = /[^\r\n]*\r[ \t\r]*\S/y;
const INTEGER = /^(?:-?\d+i|\d+u)$/;
const FLOAT = /^-?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;
const BOOLEAN = /^(?:t|true|f|false)$/i;
const SYNTAX =
  "expected MEASUREMENT,TAG=VALUE FIELD=VALUE TIMESTAMP, with a backslash before a space in a name";
const CR_ONLY = "the line ends with CR alone; save the file with LF or CRLF line endings";

/** Parses UTF-8 line protocol. After an invalid point, it continues with the next line. */
export async function parseLineProtocol(chunks: AsyncIterable<Buffer>, handler: LineHandler): Promise<void> {
  const decoder = new StringDecoder();
  const parser = new Parser(handler);
  for await (const chunk of chunks) parser.write(decoder.write(chunk), POINT_LENGTH_MAX);
  parser.write(`${decoder.end()}\n`, 0);
}

class Parser {
  readonly #handler: LineHandler;
  #text = "";
  #at = 0;
  #line = 1;
  /** Whether the text up to the next line feed belongs to an invalid point. */
  #isSkipping = false;
  /** The last measurement and tags, as text and parsed. An export repeats them for many points in a row. */
  #seriesText = "";
  #series: Series | null = null;

  constructor(handler: LineHandler) {
    this.#handler = handler;
  }

  /**
   * Appends text to the buffer and parses it. Points that begin in the last `reserve` characters are left for
   * the next call, because they may be incomplete.
   */
  write(text: string, reserve: number): void {
    this.#text += text;
    if (this.#text.length < 2 * reserve) return;
    while (this.#at < this.#text.length - reserve) {
      const start = this.#at;
      if (this.#isSkipping) this.#skipLine();
      else this.#next();
      const parsed = this.#text.slice(start, this.#at);
      for (let at = parsed.indexOf("\n"); at !== -1; at = parsed.indexOf("\n", at + 1)) this.#line += 1;
    }
    this.#text = this.#text.slice(this.#at);
    this.#at = 0;
  }

  #skipLine(): void {
    const end = this.#text.indexOf("\n", this.#at);
    this.#isSkipping = end === -1;
    this.#at = end === -1 ? this.#text.length : end + 1;
  }

  #next(): void {
    const start = this.#at;
    const comment = this.#match(COMMENT)?.[1];
    if (comment !== undefined) {
      if (this.#endsWithCr(start)) this.#handler.invalid(this.#line, CR_ONLY);
      else this.#handler.comment(copyOf(comment.trim()));
      return;
    }
    const point = this.#point();
    const isTooLong = this.#at - start > POINT_LENGTH_MAX;
    if (typeof point !== "string" && !isTooLong) {
      this.#handler.point(this.#line, point);
      return;
    }
    const cause =
      typeof point === "string" && !isTooLong
        ? point
        : `the point has more than ${POINT_LENGTH_MAX} characters`;
    this.#handler.invalid(this.#line, this.#endsWithCr(start) ? CR_ONLY : cause);
    this.#at = start;
    this.#isSkipping = true;
  }

  /** Returns whether the line that begins at `start` ends with a carriage return and no line feed. */
  #endsWithCr(start: number): boolean {
    CR_LINE.lastIndex = start;
    return CR_LINE.test(this.#text);
  }

  /** Returns the next point, or the reason why it is invalid. */
  #point(): Point | string {
    const seriesText = this.#match(SERIES)?.[1] ?? "";
    if (seriesText !== this.#seriesText) {
      this.#seriesText = copyOf(seriesText);
      this.#series = parseSeries(normalize(this.#seriesText));
    }
    if (this.#series === null) return SYNTAX;
    const fields = new Map<string, SourceValue>();
    for (let hasMore = true; hasMore;) {
      const [, name, quoted, bare = "", comma] = this.#match(FIELD) ?? [];
      if (name === undefined) return SYNTAX;
      const value = quoted === undefined ? parseValue(bare) : copyOf(quoted.replace(/\\(["\\])/g, "$1"));
      if (value === null)
        return `the value of ${name} is not a number, a boolean or a string in double quotes`;
      fields.set(normalize(copyOf(name.replace(/\\([ ,="])/g, "$1"))), value);
      hasMore = comma === ",";
    }
    const [end, timestamp] = this.#match(TIMESTAMP) ?? [];
    if (end === undefined) return "the fields must be followed by a space and a Unix timestamp";
    if (timestamp === undefined) return "the point has no timestamp";
    return { measurement: this.#series.measurement, tags: this.#series.tags, fields, timestamp };
  }

  /** Matches a sticky pattern at the current position, and moves past the match. */
  #match(pattern: RegExp): RegExpExecArray | null {
    pattern.lastIndex = this.#at;
    const match = pattern.exec(this.#text);
    if (match !== null) this.#at = pattern.lastIndex;
    return match;
  }
}

function parseSeries(text: string): Series | null {
  const [measurement = "", ...pairs] = text.split(/(?<!\\),/);
  const tags = new Map<string, string>();
  for (const pair of pairs) {
    const [name, value, extra] = pair.split(/(?<!\\)=/).map((part) => part.replace(/\\([ ,=])/g, "$1"));
    if (!name || !value || extra !== undefined || tags.has(name)) return null;
    tags.set(name, value);
  }
  return measurement === "" ? null : { measurement: measurement.replace(/\\([ ,])/g, "$1"), tags };
}

/** Parses an unquoted value. An integer that a number would round is returned as a string of its digits. */
function parseValue(text: string): SourceValue | null {
  if (FLOAT.test(text)) return Number.isFinite(Number(text)) ? Number(text) : null;
  if (BOOLEAN.test(text)) return /^t/i.test(text);
  if (!INTEGER.test(text)) return null;
  const digits = text.slice(0, -1);
  return Number.isSafeInteger(Number(digits)) ? Number(digits) : copyOf(digits);
}

/** Copies a substring, which in V8 would otherwise keep a large part of the file in memory. */
function copyOf(text: string): string {
  return Buffer.from(text).toString();
}
