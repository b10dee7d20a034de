import { expect, it } from "vitest";
import { thresholdCheck } from "../../../src/cli/backup/free-space.js";

const MIB = 2 ** 20;

/** Returns how many of `sizeMib` a backup may write to a disk of 32 GiB with `freeMib` free. */
async function writtenMib(freeMib: number, sizeMib: number): Promise<number> {
  let written = 0;
  const check = thresholdCheck("backups", async () => ({
    totalBytes: 32_768 * MIB,
    freeBytes: (freeMib - written) * MIB,
  }));
  try {
    for (; written < sizeMib; written++) await check(MIB);
  } catch (error) {
    expect(error).toMatchObject({ code: "disk_full" });
  }
  return written;
}

it.each([500, 300, 150, 50])("a small backup file is saved with %i MiB free", async (freeMib) => {
  expect(await writtenMib(freeMib, 10)).toBe(10);
});

it.each([
  [1_000, 320],
  [300, 192],
  [150, 96],
  [50, 16],
  [10, 10],
])("a large backup file that starts with %i MiB free stops at %i MiB", async (freeMib, leftMib) => {
  expect(freeMib - (await writtenMib(freeMib, 2_000))).toBe(leftMib);
});
