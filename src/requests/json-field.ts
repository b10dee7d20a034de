/**
 * Finds the field by which a reply is matched with its request. The payload is scanned, not parsed: parsing would round ids above
 * 2^53, take many times the payload's memory, and fail at the NaN or the closing NUL that firmware sends.
 */
import { limits } from "../limits/limits.js";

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
const BYTE_ORDER_MARK = [0xef, 0xbb, 0xbf];
const NUMBER = /^(-?)(\d+)(?:\.(\d+))?(?:e([+-]?\d{1,9}))?$/i;
const NOWHERE = -1;

const decoder = new TextDecoder();

/** The string or number at a path of keys and indexes, spelled so that equal values give equal texts; otherwise `null`. */
export function fieldValueAt(payload: Uint8Array, path: readonly string[]): string | null {
  const hasMark = BYTE_ORDER_MARK.every((byte, at) => payload[at] === byte);
  let at = afterSpace(payload, hasMark ? BYTE_ORDER_MARK.length : 0);
  for (const key of path) {
    if (payload[at] === OPEN_OBJECT) at = memberOf(payload, at, key);
    else at = payload[at] === OPEN_ARRAY ? itemOf(payload, at, Number(key)) : NOWHERE;
    if (at === NOWHERE) return null;
  }
  const end = afterValue(payload, at);
  // In a payload that was cut off, 12 may be the beginning of 123.
  if (end - at > limits.matchedFieldBytesMax || end >= payload.length) return null;
  const written = decoder.decode(payload.subarray(at, end));
  if (payload[at] !== QUOTE) return exactNumber(written);
  const text = stringOf(written);
  return text === null ? null : `"${text}`;
}

/** Where the value of a key begins, in the object at `start`. */
function memberOf(bytes: Uint8Array, start: number, key: string): number {
  let at = start;
  do {
    at = afterSpace(bytes, at + 1);
    if (bytes[at] !== QUOTE) return NOWHERE;
    const end = afterString(bytes, at);
    const colon = afterSpace(bytes, end);
    if (bytes[colon] !== COLON) return NOWHERE;
    const value = afterSpace(bytes, colon + 1);
    if (isKey(bytes, at, end, key)) return value;
    at = afterSpace(bytes, afterValue(bytes, value));
  } while (bytes[at] === COMMA);
  return NOWHERE;
}

function itemOf(bytes: Uint8Array, start: number, index: number): number {
  let at = start;
  for (let nth = 0; nth === 0 || bytes[at] === COMMA; nth += 1) {
    at = afterSpace(bytes, at + 1);
    if (nth === index) return at;
    at = afterSpace(bytes, afterValue(bytes, at));
  }
  return NOWHERE;
}

/** Decodes a key only if it is not plain ASCII. */
function isKey(bytes: Uint8Array, start: number, end: number, key: string): boolean {
  for (let at = start + 1; at < end - 1; at += 1) {
    const byte = bytes[at] ?? 0;
    if (byte === BACKSLASH || byte >= 0x80)
      return stringOf(decoder.decode(bytes.subarray(start, end))) === key;
    if (byte !== key.charCodeAt(at - start - 1)) return false;
  }
  return end - start - 2 === key.length;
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
  for (let depth = 0; at < bytes.length; ) {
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
