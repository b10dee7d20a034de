/** Tests that concurrent reads of a file are merged into fewer disk calls, and that each read still gets the right bytes. */

import { describe, expect, test } from "vitest";
import type { DiskFile } from "../../../common/disk.ts";
import { SLAB_BYTES_MAX } from "../../../src/base/runtime/tune-thread.ts";
import { SharedReads } from "../../../src/store/messages/segments/shared-reads.ts";
import { seededRandom } from "../../support/seeded-random.ts";

const KIB = 1024;

/** A file that counts its read calls. Reads that cover `badAt` fail. */
class CountedFile implements Pick<DiskFile, "read"> {
  readonly bytes: Buffer;
  calls = 0;
  underWay = 0;
  mostUnderWay = 0;
  badAt = -1;

  constructor(length: number) {
    const { unit } = seededRandom(5);
    this.bytes = Buffer.from(Array.from({ length }, () => Math.floor(unit() * 256)));
  }

  async read(target: Uint8Array, position: number): Promise<number> {
    this.calls += 1;
    this.underWay += 1;
    this.mostUnderWay = Math.max(this.mostUnderWay, this.underWay);
    await new Promise((resolve) => setImmediate(resolve));
    this.underWay -= 1;
    if (position <= this.badAt && this.badAt < position + target.length) throw new Error("EIO");
    return this.bytes.copy(target, 0, position);
  }
}

describe("concurrent reads of one file", () => {
  test("each get the right bytes, and 1,000 of them need fewer than 40 disk calls", async () => {
    const file = new CountedFile(2 * KIB * KIB);
    const reads = new SharedReads(file);
    const { unit } = seededRandom(9);
    const wanted = Array.from({ length: 1_000 }, () => ({
      offset: Math.floor(unit() * file.bytes.length),
      length: 1 + Math.floor(unit() ** 4 * 100 * KIB),
    }));
    const got = await Promise.all(wanted.map(({ offset, length }) => reads.read(offset, length)));
    for (const [at, { offset, length }] of wanted.entries()) {
      expect(got[at]?.equals(file.bytes.subarray(offset, offset + length))).toBe(true);
    }
    expect(file.calls).toBeLessThan(40);
    expect(file.mostUnderWay).toBe(2);
  });

  test("use separate disk calls when far apart, and a small result does not hold the merged buffer", async () => {
    const file = new CountedFile(KIB * KIB);
    const reads = new SharedReads(file);
    const places = [0, 100 * KIB, 200 * KIB, 210 * KIB];
    const got = await Promise.all(places.map((offset) => reads.read(offset, 100)));
    expect(file.calls).toBe(3);
    expect(Math.max(...got.map(({ buffer }) => buffer.byteLength))).toBeLessThanOrEqual(SLAB_BYTES_MAX);
  });

  test("fail together only if they were merged into the disk call that failed", async () => {
    const file = new CountedFile(KIB * KIB);
    file.badAt = 500;
    const reads = new SharedReads(file);
    const ends = await Promise.allSettled([0, 450, 600, 500 * KIB].map((offset) => reads.read(offset, 100)));
    expect(ends.map(({ status }) => status)).toEqual(["rejected", "rejected", "rejected", "fulfilled"]);
    expect(await reads.read(600, 10)).toEqual(file.bytes.subarray(600, 610));
  });
});
