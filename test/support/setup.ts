/** Runs before each test file, to fix the seed and make assertions cheaper. */
import fc from "fast-check";
import { chai, expect } from "vitest";
import { keepTickShape } from "../../src/base/runtime/tick-shape.js";

/** vitest compares bytes one by one, and then again as properties. Arrays of different classes are left to it. */
function sameBytes(one: unknown, other: unknown): boolean | undefined {
  if (!(one instanceof Uint8Array && other instanceof Uint8Array)) return undefined;
  return one.constructor === other.constructor ? Buffer.compare(one, other) === 0 : undefined;
}

// Once for a process. chai's proxies only report misspelt matchers, which the type check does too.
if (chai.config.useProxy) {
  chai.config.useProxy = false;
  expect.addEqualityTesters([sameBytes]);
  keepTickShape();
  fc.configureGlobal({ seed: Number(process.env["TEST_SEED"] || 1) });
}
