/**
 * Compares two secrets in constant time, so that the response time reveals nothing about the expected secret
 * except its length. An empty expected secret never matches.
 */
import { timingSafeEqual } from "node:crypto";

export function isSameSecret(given: Uint8Array, expected: Uint8Array): boolean {
  return expected.length > 0 && given.length === expected.length && timingSafeEqual(given, expected);
}
