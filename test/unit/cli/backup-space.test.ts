import { expect, it } from "vitest";
import { backupFloor } from "../../../src/services/backup/free-space.ts";

const MIB = 2 ** 20;

// On this disk, the node rejects its busiest user's writes below 320 MiB, and everyone's below 192 MiB.
it.each([
  [10_000, 512],
  [500, 410],
  [300, 246],
  [150, 123],
  [50, 33],
  [10, 13],
])("a backup that starts with %i MiB free on the node's disk stops at %i MiB", (freeMib, floorMib) => {
  expect(backupFloor({ totalBytes: 32_768 * MIB, freeBytes: freeMib * MIB })).toBe(floorMib * MIB);
});
