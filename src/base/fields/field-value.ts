/**
 * The value of one field in a message's JSON payload. It is decoded on first use and then cached, because
 * many conditions, such as `temperature < 80`, may test the same field.
 */

import { limits } from "../limits/limits.ts";
import { parseNumericValue } from "../readings/fields.ts";
import { plainAscii } from "./ascii.ts";
import type { FieldCondition } from "./syntax.ts";
import { decode, NOWHERE, OPEN_ARRAY, OPEN_OBJECT, QUOTE, stringOf } from "./tokens.ts";

const MINUS = 0x2d;
const POINT = 0x2e;
const ZERO = 0x30;
const NUMBER = /^(-?)(\d+)(?:\.(\d+))?(?:e([+-]?\d{1,9}))?$/i;
/**
 * The maximum number of digits for the fast decimal parser. A double holds such an integer exactly, so
 * dividing it by a power of ten gives the correctly rounded result.
 */
const EXACT_DIGITS = 15;
const POWERS = Array.from({ length: EXACT_DIGITS + 1 }, (_, digits) => Number(`1e${digits}`));

export class FieldValue {
  readonly #bytes: Uint8Array;
  readonly #start: number;
  readonly #end: number;
  #text: string | null | undefined;
  #number: number | null | undefined;
  #exact: string | null | undefined;

  constructor(bytes: Uint8Array, start: number, end: number) {
    this.#bytes = bytes;
    this.#start = start;
    this.#end = end;
  }

  /** The offset at which the value starts in its payload. */
  get start(): number {
    return this.#start;
  }

  get end(): number {
    return this.#end;
  }

  /**
   * The value as text: a string without its quotes, or a number or literal as written. It is `null` for
   * objects, arrays and invalid or oversized strings.
   */
  get text(): string | null {
    if (this.#text === undefined) this.#text = textOf(this.#bytes, this.#start, this.#end);
    return this.#text;
  }

  /** The value parsed as a number, or `null` if it is not numeric. */
  get number(): number | null {
    if (this.#number === undefined)
      this.#number = shortDecimal(this.#bytes, this.#start, this.#end) ?? parseNumericValue(this.text ?? "");
    return this.#number;
  }

  /** Whether the number was read without decoding the text, which shows that it has no unit. */
  get isPlainNumber(): boolean {
    return this.number !== null && this.#text === undefined;
  }

  /**
   * The field's numeric value as a normalized string that keeps every digit, or `null` if it is not a number.
   * It distinguishes long numbers that would round to the same double.
   */
  get exact(): string | null {
    if (this.#exact === undefined) this.#exact = exactNumber(this.text ?? "");
    return this.#exact;
  }

  /**
   * Returns a canonical form of a string or number, which is the same for equal values. Returns `null` for
   * other types.
   */
  canonical(): string | null {
    // Ignore a JSON value that is too long. Also ignore one that runs to the very end of the payload, which
    // may have been truncated: 12 could be the start of 123.
    if (this.#end - this.#start > limits.matchedFieldBytesMax || this.#end >= this.#bytes.length) return null;
    const written = decode(this.#bytes, this.#start, this.#end);
    if (this.#bytes[this.#start] !== QUOTE) return exactNumber(written);
    const text = stringOf(written);
    return text === null ? null : `"${text}`;
  }
}

export type Comparable = Pick<FieldValue, "text" | "number" | "exact">;

/**
 * Converts the saved text of a JSON field back into a value that can be tested against conditions such as
 * `temperature < 80`.
 */
export function comparableOf(text: string): Comparable {
  return { text, number: parseNumericValue(text), exact: exactNumber(text) };
}

/** Returns whether a value meets a condition, or `null` if the value is missing or cannot be compared. */
export function meets(value: Comparable | undefined, condition: FieldCondition): boolean | null {
  if (value === undefined) return null;
  const { operator, number: limit } = condition;
  if (operator === "=" || operator === "!=")
    return value.text === null ? null : isEqual(value, condition) === (operator === "=");
  // A value without a text has no number either, so the text need not be decoded.
  const { number } = value;
  if (number === null || limit === null) return null;
  return number === limit ? operator.endsWith("=") : number < limit === operator.startsWith("<");
}

function isEqual(value: Comparable, { text, number }: FieldCondition): boolean {
  if (number === null) return value.text === text;
  if (value.number !== number) return false;
  // The two numbers are equal as doubles, but two different long ids can round to the same double. So compare
  // their exact digits too.
  return value.text === text || value.exact === null || value.exact === (exactNumber(text) ?? value.exact);
}

function textOf(bytes: Uint8Array, start: number, end: number): string | null {
  if (bytes[start] === OPEN_OBJECT || bytes[start] === OPEN_ARRAY) return null;
  const isQuoted = bytes[start] === QUOTE && bytes[end - 1] === QUOTE;
  const plain = isQuoted ? plainAscii(bytes, start + 1, end - 1) : null;
  if (plain !== null) return plain;
  const written = decode(bytes, start, end).trim();
  return bytes[start] === QUOTE ? stringOf(written) : written;
}

/**
 * Parses a short decimal number such as `-12.5` without allocating a string. Returns `null` for any other
 * input.
 */
function shortDecimal(bytes: Uint8Array, start: number, end: number): number | null {
  const isNegative = bytes[start] === MINUS;
  let whole = 0;
  let digits = 0;
  let point = NOWHERE;
  for (let at = start + Number(isNegative); at < end; at += 1) {
    const digit = (bytes[at] ?? 0) - ZERO;
    if (bytes[at] === POINT && point === NOWHERE) point = digits;
    else if (digit < 0 || digit > 9 || ++digits > EXACT_DIGITS) return null;
    else whole = 10 * whole + digit;
  }
  if (digits === 0) return null;
  return (isNegative ? -whole : whole) / (point === NOWHERE ? 1 : (POWERS[digits - point] ?? 1));
}

/**
 * Normalizes a number to its significant digits and exponent, so that 1500, 1500.0 and 1.5e3 give the same
 * string. Returns `null` if `written` is not a number.
 */
function exactNumber(written: string): string | null {
  const [, sign, whole, fraction = "", exponent = "0"] = NUMBER.exec(written) ?? [];
  if (whole === undefined) return null;
  const digits = (whole + fraction).replace(/^0+/, "");
  if (digits === "") return "0";
  const significant = digits.replace(/(?<!0)0+$/, "");
  return `${sign}${significant}e${Number(exponent) - fraction.length + digits.length}`;
}
