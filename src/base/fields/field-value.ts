/** A value that the scanner found in a payload. It is decoded once, however many conditions test it. */
import { numberOf } from "../../../common/fields.js";
import { limits } from "../limits/limits.js";
import type { Condition } from "./syntax.js";
import { decode, NOWHERE, OPEN_ARRAY, OPEN_OBJECT, QUOTE, stringOf } from "./tokens.js";

const MINUS = 0x2d;
const POINT = 0x2e;
const ZERO = 0x30;
const NUMBER = /^(-?)(\d+)(?:\.(\d+))?(?:e([+-]?\d{1,9}))?$/i;
/** A whole number of so many digits is exact, and so is its division by a power of ten. */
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

  /** A string without its quotes, or a number or word as it is written; `null` for anything else. */
  get text(): string | null {
    if (this.#text === undefined) this.#text = textOf(this.#bytes, this.#start, this.#end);
    return this.#text;
  }

  /** The number that `text` stands for. */
  get number(): number | null {
    if (this.#number === undefined)
      this.#number = shortDecimal(this.#bytes, this.#start, this.#end) ?? numberOf(this.text ?? "");
    return this.#number;
  }

  /** All digits of a number, which `number` may have rounded. */
  get exact(): string | null {
    if (this.#exact === undefined) this.#exact = exactNumber(this.text ?? "");
    return this.#exact;
  }

  /** Spells a string or number so that equal values give equal texts; `null` for anything else. */
  canonical(): string | null {
    // In a payload that was cut off, 12 may be the beginning of 123.
    if (this.#end - this.#start > limits.matchedFieldBytesMax || this.#end >= this.#bytes.length) return null;
    const written = decode(this.#bytes, this.#start, this.#end);
    if (this.#bytes[this.#start] !== QUOTE) return exactNumber(written);
    const text = stringOf(written);
    return text === null ? null : `"${text}`;
  }
}

export type Comparable = Pick<FieldValue, "text" | "number" | "exact">;

/** Makes the `text` of an earlier value comparable again. */
export function comparableOf(text: string): Comparable {
  return { text, number: numberOf(text), exact: exactNumber(text) };
}

/** Whether a value meets a condition; `null` if it is missing or cannot be compared. */
export function meets(value: Comparable | undefined, condition: Condition): boolean | null {
  if (value === undefined || value.text === null) return null;
  const { operator, number: limit } = condition;
  if (operator === "=" || operator === "!=") return isEqual(value, condition) === (operator === "=");
  const { number } = value;
  if (number === null || limit === null) return null;
  return number === limit ? operator.endsWith("=") : number < limit === operator.startsWith("<");
}

function isEqual(value: Comparable, { text, number }: Condition): boolean {
  if (number === null) return value.text === text;
  if (value.number !== number) return false;
  // Two long ids may be rounded to the same number.
  return value.text === text || value.exact === null || value.exact === (exactNumber(text) ?? value.exact);
}

function textOf(bytes: Uint8Array, start: number, end: number): string | null {
  if (bytes[start] === OPEN_OBJECT || bytes[start] === OPEN_ARRAY) return null;
  const written = decode(bytes, start, end).trim();
  return bytes[start] === QUOTE ? stringOf(written) : written;
}

/** Reads digits with a sign and a point without allocating a string; `null` for anything else. */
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

/** The significant digits and the exponent, so that 1500, 1500.0 and 1.5e3 are the same. */
function exactNumber(written: string): string | null {
  const [, sign, whole, fraction = "", exponent = "0"] = NUMBER.exec(written) ?? [];
  if (whole === undefined) return null;
  const digits = (whole + fraction).replace(/^0+/, "");
  if (digits === "") return "0";
  const significant = digits.replace(/(?<!0)0+$/, "");
  return `${sign}${significant}e${Number(exponent) - fraction.length + digits.length}`;
}
