/** Compares what this build writes with golden bytes, which may be in a format that it only reads. */
import { expect } from "vitest";
import { BASE_FORMAT_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { Machine, type StateRecord } from "../../../src/state-machine/machine.ts";

/** Returns a golden envelope as this build writes it. Formats only extend each other, so just the version differs. */
export function inCurrentFormat(envelope: Uint8Array | undefined): Buffer {
  const copy = Buffer.from(envelope!);
  copy[0] = Math.max(copy[0]!, BASE_FORMAT_VERSION);
  return copy;
}

/**
 * Expects that `written` has the same state as `golden`. Each record must have its golden bytes, unless it is in a
 * newer format.
 */
export function expectSameRecords(written: readonly StateRecord[], golden: readonly StateRecord[]): void {
  expect(written.map(({ key }) => key)).toEqual(golden.map(({ key }) => key));
  for (const [index, { key, value }] of written.entries()) {
    const expected = golden[index]!.value;
    if (value[0]! <= expected[0]!) expect(Buffer.from(value), key).toEqual(Buffer.from(expected));
  }
  expect(Machine.load(written).stateHash()).toBe(Machine.load(golden).stateHash());
}

/** Returns `records` with the values that `golden` has for their keys, for golden files with only part of a state. */
export function withGolden(
  records: readonly StateRecord[],
  golden: ReadonlyMap<string, Uint8Array>,
): StateRecord[] {
  return records.map(({ key, value }) => ({ key, value: golden.get(key) ?? value }));
}
