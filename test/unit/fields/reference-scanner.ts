/**
 * The scanner of release 1.0.0, which searched a payload once for each path. Alarms are replicated
 * decisions, so the present scanner must give the same results. Do not change this file.
 */

import type { FieldCondition, FieldPath } from "../../../src/base/fields/syntax.ts";
import { limits } from "../../../src/base/limits/limits.ts";
import { ANALYSED_CHARACTERS_MAX, parseNumericValue } from "../../../src/base/readings/fields.ts";

const codeOf = (character: string): number => character.charCodeAt(0);
const QUOTE = codeOf('"');
const BACKSLASH = codeOf("\\");
const COMMA = codeOf(",");
const COLON = codeOf(":");
const SPACE = codeOf(" ");
const OPEN_OBJECT = codeOf("{");
const CLOSE_OBJECT = codeOf("}");
const OPEN_ARRAY = codeOf("[");
const CLOSE_ARRAY = codeOf("]");
const MINUS = codeOf("-");
const POINT = codeOf(".");
const ZERO = codeOf("0");
const BYTE_ORDER_MARK = [0xef, 0xbb, 0xbf];
const NUMBER = /^(-?)(\d+)(?:\.(\d+))?(?:e([+-]?\d{1,9}))?$/i;
const NOWHERE = -1;
/** A whole number of so many digits is exact, and so is its division by a power of ten. */
const EXACT_DIGITS = 15;
const POWERS = Array.from({ length: EXACT_DIGITS + 1 }, (_, digits) => Number(`1e${digits}`));

const decoder = new TextDecoder();

/** The first string or number at a path, spelled so that equal values give equal texts; otherwise `null`. The rest of the payload may be missing. */
export function fieldValueAt(payload: Uint8Array, path: FieldPath): string | null {
  const at = new Search(payload, path, false).from(startOf(payload));
  if (at === NOWHERE) return null;
  const end = afterValue(payload, at);
  // In a payload that was cut off, 12 may be the beginning of 123.
  if (end - at > limits.matchedFieldBytesMax || end >= payload.length) return null;
  const written = decoder.decode(payload.subarray(at, end));
  if (payload[at] !== QUOTE) return exactNumber(written);
  const text = stringOf(written);
  return text === null ? null : `"${text}`;
}

/** A string without its quotes, or a number or word as it is written. `null` for anything else, and in a payload that is malformed or large. */
export function textAt(payload: Uint8Array, path: FieldPath): string | null {
  return textOf(payload, placeOf(payload, path), path);
}

/** The number that `textAt` stands for. */
export function numberAt(payload: Uint8Array, path: FieldPath): number | null {
  const at = placeOf(payload, path);
  if (at === NOWHERE) return null;
  const end = path.length === 0 ? payload.length : afterValue(payload, at);
  return shortDecimal(payload, at, end) ?? parseNumericValue(textOf(payload, at, path) ?? "");
}

/** `null` if the payload has no value there that can be compared. */
export function holds(payload: Uint8Array, condition: FieldCondition): boolean | null {
  return compared(textAt(payload, condition.path), condition);
}

/** As `holds`, for the text that `textAt` has found. */
function compared(text: string | null, wanted: FieldCondition): boolean | null {
  if (text === null) return null;
  const { operator, number: limit } = wanted;
  const number = limit === null ? null : parseNumericValue(text);
  if (operator === "=" || operator === "!=") {
    const isSame =
      text === wanted.text || (number !== null && number === limit && isExactly(text, wanted.text));
    return isSame === (operator === "=");
  }
  if (number === null || limit === null) return null;
  return number === limit ? operator.endsWith("=") : number < limit === operator.startsWith("<");
}

/** Two long ids may be rounded to the same number. */
function isExactly(one: string, other: string): boolean {
  const [first, second] = [exactNumber(one), exactNumber(other)];
  return first === null || second === null || first === second;
}

function startOf(payload: Uint8Array): number {
  const hasMark =
    payload[0] === BYTE_ORDER_MARK[0] && BYTE_ORDER_MARK.every((byte, at) => payload[at] === byte);
  return afterSpace(payload, hasMark ? BYTE_ORDER_MARK.length : 0);
}

function placeOf(payload: Uint8Array, path: FieldPath): number {
  if (payload.length > ANALYSED_CHARACTERS_MAX) return NOWHERE;
  const search = new Search(payload, path, true);
  const at = search.from(startOf(payload));
  return path.length === 0 || afterSpace(payload, search.end) >= payload.length ? at : NOWHERE;
}

function textOf(bytes: Uint8Array, at: number, path: FieldPath): string | null {
  if (at === NOWHERE || bytes[at] === OPEN_OBJECT || bytes[at] === OPEN_ARRAY) return null;
  // Devices in C often send the NUL that ends a string.
  const end = path.length === 0 ? bytes.length - Number(bytes.at(-1) === 0) : afterValue(bytes, at);
  const written = decoder.decode(bytes.subarray(at, end)).trim();
  return bytes[at] === QUOTE ? stringOf(written) : written;
}

/** Spares most readings a string. `null` for anything but digits with a sign and a point. */
function shortDecimal(bytes: Uint8Array, start: number, end: number): number | null {
  const isNegative = bytes[start] === MINUS;
  let [whole, digits, point] = [0, 0, NOWHERE];
  for (let at = start + Number(isNegative); at < end; at += 1) {
    const digit = (bytes[at] ?? 0) - ZERO;
    if (bytes[at] === POINT && point === NOWHERE) point = digits;
    else if (digit < 0 || digit > 9 || ++digits > EXACT_DIGITS) return null;
    else whole = 10 * whole + digit;
  }
  if (digits === 0) return null;
  return (isNegative ? -whole : whole) / (point === NOWHERE ? 1 : (POWERS[digits - point] ?? 1));
}

class Search {
  /** Where a whole search has ended. */
  end = 0;
  readonly #bytes: Uint8Array;
  readonly #path: FieldPath;
  readonly #isWhole: boolean;
  #found = NOWHERE;

  /** A whole search reads to the end, so that `{"t":3,7}` is no 3. Of a key that comes twice it finds the last, as `JSON.parse` does. */
  constructor(bytes: Uint8Array, path: FieldPath, isWhole: boolean) {
    this.#bytes = bytes;
    this.#path = path;
    this.#isWhole = isWhole;
  }

  /** Where the field begins, in the value at `start`. */
  from(start: number): number {
    if (this.#path.length === 0) return start;
    this.end = this.#walk(start, 0);
    return this.end === NOWHERE ? NOWHERE : this.#found;
  }

  /** Returns the end of the value, or `NOWHERE` if it is malformed. */
  #walk(start: number, depth: number): number {
    const bytes = this.#bytes;
    const step = this.#path[depth];
    this.#found = step === undefined ? start : NOWHERE;
    const isObject = bytes[start] === OPEN_OBJECT;
    if (step === undefined || (!isObject && bytes[start] !== OPEN_ARRAY)) return afterValue(bytes, start);
    const close = isObject ? CLOSE_OBJECT : CLOSE_ARRAY;
    let at = afterSpace(bytes, start + 1);
    for (let nth = 0; bytes[at] !== close; nth += 1) {
      const value = isObject ? afterKey(bytes, at) : at;
      if (value === NOWHERE) return NOWHERE;
      const isWanted = isObject ? isKey(bytes, at, step) : isElement(bytes, at, nth, step);
      const end = isWanted ? this.#walk(value, depth + 1) : afterValue(bytes, value);
      if (end === NOWHERE || (isWanted && !this.#isWhole)) return end;
      at = afterSpace(bytes, end);
      if (bytes[at] === COMMA) at = afterSpace(bytes, at + 1);
      else if (bytes[at] !== close) return NOWHERE;
    }
    return at + 1;
  }
}

function isElement(bytes: Uint8Array, start: number, nth: number, step: FieldPath[number]): boolean {
  if (typeof step === "string") return nth === Number(step);
  const at = new Search(bytes, step.path, false).from(start);
  return compared(textOf(bytes, at, step.path), step) === true;
}

/** Where the value begins, of the member at `start`. */
function afterKey(bytes: Uint8Array, start: number): number {
  if (bytes[start] !== QUOTE) return NOWHERE;
  const colon = afterSpace(bytes, afterString(bytes, start));
  return bytes[colon] === COLON ? afterSpace(bytes, colon + 1) : NOWHERE;
}

/** Decodes a key only if it is not plain ASCII. */
function isKey(bytes: Uint8Array, start: number, key: FieldPath[number]): boolean {
  if (typeof key !== "string") return false;
  for (let at = start + 1; ; at += 1) {
    const byte = bytes[at] ?? QUOTE;
    if (byte === QUOTE) return at - start - 1 === key.length;
    if (byte === BACKSLASH || byte >= 0x80)
      return stringOf(decoder.decode(bytes.subarray(start, afterString(bytes, start)))) === key;
    if (byte !== key.charCodeAt(at - start - 1)) return false;
  }
}

function afterSpace(bytes: Uint8Array, start: number): number {
  let at = start;
  while (at < bytes.length && (bytes[at] ?? 0) <= SPACE) at += 1;
  return at;
}

function afterString(bytes: Uint8Array, start: number): number {
  let at = start + 1;
  while (at < bytes.length && bytes[at] !== QUOTE) at += bytes[at] === BACKSLASH ? 2 : 1;
  return at + 1;
}

function afterValue(bytes: Uint8Array, start: number): number {
  let at = start;
  for (let depth = 0; at < bytes.length;) {
    const byte = bytes[at] ?? 0;
    if (byte === OPEN_OBJECT || byte === OPEN_ARRAY) depth += 1;
    else if (byte === CLOSE_OBJECT || byte === CLOSE_ARRAY) depth -= 1;
    if (depth < 0 || (depth === 0 && (byte === COMMA || byte <= SPACE))) break;
    at = byte === QUOTE ? afterString(bytes, at) : at + 1;
  }
  return at;
}

/** Checked first, because an exception for each of a payload's keys would take seconds. */
const STRING = /^"(?:[ !#-[\]-\uffff]|\\["\\/bfnrt]|\\u[\da-fA-F]{4})*"$/;

function stringOf(written: string): string | null {
  return written.length <= limits.matchedFieldBytesMax && STRING.test(written) ? JSON.parse(written) : null;
}

/** The significant digits and the exponent, so that 1500, 1500.0 and 1.5e3 are the same. */
function exactNumber(written: string): string | null {
  const [, sign, whole, fraction = "", exponent = "0"] = NUMBER.exec(written) ?? [];
  if (whole === undefined) return null;
  const digits = (whole + fraction).replace(/^0+/, "");
  if (digits === "") return "0";
  const significant = digits.replace(/(?<!0)0+$/, "");
  return `${sign}${significant}e${Number(exponent) - fraction.length + digits.length}`;
}
