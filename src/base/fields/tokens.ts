/**
 * Helpers that skip over tokens in JSON bytes. They tolerate malformed input, so a returned offset may lie
 * past the end.
 */
import { limits } from "../limits/limits.ts";
import { plainAscii } from "./ascii.ts";

export const QUOTE = 0x22;
export const BACKSLASH = 0x5c;
export const COMMA = 0x2c;
export const OPEN_OBJECT = 0x7b;
export const CLOSE_OBJECT = 0x7d;
export const OPEN_ARRAY = 0x5b;
export const CLOSE_ARRAY = 0x5d;
const COLON = 0x3a;
const SPACE = 0x20;
const BYTE_ORDER_MARK = [0xef, 0xbb, 0xbf];

/** Returned instead of a byte offset when the expected JSON token is missing or malformed. */
export const NOWHERE = -1;

const decoder = new TextDecoder();

export function decode(bytes: Uint8Array, start: number, end: number): string {
  return plainAscii(bytes, start, end) ?? decoder.decode(bytes.subarray(start, end));
}

/** Returns the offset at which the JSON in `payload` begins, after any byte order mark and whitespace. */
export function startOf(payload: Uint8Array): number {
  const hasMark =
    payload[0] === BYTE_ORDER_MARK[0] && BYTE_ORDER_MARK.every((byte, at) => payload[at] === byte);
  return afterSpace(payload, hasMark ? BYTE_ORDER_MARK.length : 0);
}

/**
 * Skips the `"key":` that begins at offset `start` in a JSON object, and returns the offset of its value.
 * Returns `NOWHERE` if the key or the colon is missing.
 */
export function afterKey(bytes: Uint8Array, start: number): number {
  if (bytes[start] !== QUOTE) return NOWHERE;
  const colon = afterSpace(bytes, afterString(bytes, start));
  return bytes[colon] === COLON ? afterSpace(bytes, colon + 1) : NOWHERE;
}

export function afterSpace(bytes: Uint8Array, start: number): number {
  let at = start;
  while (at < bytes.length && (bytes[at] ?? 0) <= SPACE) at += 1;
  return at;
}

export function afterString(bytes: Uint8Array, start: number): number {
  let at = start + 1;
  while (at < bytes.length && bytes[at] !== QUOTE) at += bytes[at] === BACKSLASH ? 2 : 1;
  return at + 1;
}

/**
 * Skips the JSON value at offset `start`, and returns the offset after it. To skip the rest of an object or
 * array from inside it, pass the current nesting depth as `openBrackets`.
 */
export function afterValue(bytes: Uint8Array, start: number, openBrackets = 0): number {
  let at = start;
  for (let depth = openBrackets; at < bytes.length;) {
    const byte = bytes[at] ?? 0;
    if (byte === OPEN_OBJECT || byte === OPEN_ARRAY) depth += 1;
    else if (byte === CLOSE_OBJECT || byte === CLOSE_ARRAY) depth -= 1;
    if (depth < 0 || (depth === 0 && (byte === COMMA || byte <= SPACE))) break;
    at = byte === QUOTE ? afterString(bytes, at) : at + 1;
  }
  return at;
}

/**
 * Matches a valid JSON string literal. Strings are tested with it first, so that `JSON.parse` never throws.
 * Exceptions are slow, and a payload with many invalid keys could otherwise take seconds to scan.
 */
const STRING = /^"(?:[ !#-[\]-\uffff]|\\["\\/bfnrt]|\\u[\da-fA-F]{4})*"$/;

export function stringOf(written: string): string | null {
  return written.length <= limits.matchedFieldBytesMax && STRING.test(written) ? JSON.parse(written) : null;
}
