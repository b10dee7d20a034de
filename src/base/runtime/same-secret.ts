/** Compares in constant time, so that the time of an answer says nothing about a secret. */
import { timingSafeEqual } from "node:crypto";

export function isSameSecret(given: Uint8Array, expected: Uint8Array): boolean {
  return expected.length > 0 && given.length === expected.length && timingSafeEqual(given, expected);
}
