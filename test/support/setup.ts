/** Runs before each test file, to fix the seed and make assertions cheaper. */
import * as fc from "fast-check";
import { chai, expect } from "vitest";
import { tuneThread } from "../../src/base/runtime/tune-thread.ts";

/** A fast comparison of byte arrays, which vitest would compare byte by byte, twice. Arrays of different classes are left to vitest. */
function sameBytes(one: unknown, other: unknown): boolean | undefined {
  if (!(one instanceof Uint8Array && other instanceof Uint8Array)) return undefined;
  return one.constructor === other.constructor ? Buffer.compare(one, other) === 0 : undefined;
}

// Turn off chai's proxies once per process. They only detect misspelt matchers, which the type check also does.
if (chai.config.useProxy) {
  chai.config.useProxy = false;
  expect.addEqualityTesters([sameBytes]);
  tuneThread();
  fc.configureGlobal({ seed: Number(process.env["TEST_SEED"] || 1) });
}
