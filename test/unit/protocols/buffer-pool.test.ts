/** Tests that connections and large transfers share one pool of memory. */
import { expect, it } from "vitest";
import { BufferPool, poolBytesOf } from "../../../src/base/limits/buffer-pool.ts";
import { BufferAccount } from "../../../src/protocols/buffer-budget.ts";
import { Transfer } from "../../../src/protocols/transfer-queue.ts";
import { buffersOf } from "../../support/buffers.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const MIB = 1024 * 1024;

const withFree = (mib: number) => ({ totalBytes: 256 * MIB, freeBytes: () => mib * MIB });

/** Each returns how many MiB it gets, in steps of one. */
const KINDS = {
  connections(pool: BufferPool): number {
    const { buffers } = buffersOf(new ManualClock(), pool);
    for (let mib = 0; ; mib += 1) {
      const account = new BufferAccount({ evict: () => undefined });
      buffers.add(account, MIB);
      buffers.enforce();
      if (account.isClosed) return mib;
    }
  },
  transfers(pool: BufferPool): number {
    const clock = new ManualClock();
    const { transfers } = buffersOf(clock, pool);
    const owner = { start: () => undefined, drop: () => undefined };
    let mib = 0;
    for (; transfers.reserve(new Transfer("packet", "", owner), MIB); mib += 1) clock.turn();
    return mib;
  },
};

it.each([
  ["connections", "the whole pool while it is empty", 0, 32],
  ["connections", "what the others leave", 12, 20],
  ["connections", "half of the pool however full it is", 40, 16],
  ["transfers", "the whole pool while it is empty", 0, 32],
  ["transfers", "what the others leave", 20, 12],
  ["transfers", "a fifth of the pool however full it is", 40, 6],
] as const)("%s take %s", (kind, _, othersMib, expectedMib) => {
  const pool = new BufferPool(32 * MIB);
  pool.join(() => othersMib * MIB);
  expect(KINDS[kind](pool)).toBe(expectedMib);
});

it("transfers take only a fifth of the pool without spare memory beside another load, or while a snapshot needs it", () => {
  const [short, installing] = [new BufferPool(32 * MIB, withFree(50)), new BufferPool(32 * MIB)];
  installing.shrinkWhile(() => true);
  short.join(() => 7 * MIB);
  expect([short, installing].map(KINDS.transfers)).toEqual([6, 6]);
});

it("transfers that are the only load leave a smaller margin of free memory", () => {
  expect(KINDS.transfers(new BufferPool(32 * MIB, withFree(50)))).toBe(18);
});

it("connections keep a fifth of the pool when the process is about to run out of memory", () => {
  expect([0, 50].map((mib) => KINDS.connections(new BufferPool(32 * MIB, withFree(mib))))).toEqual([6, 32]);
});

it.each([
  [128, 2, 24],
  [256, 4, 32],
  [256, 8, 64],
  [4_096, 8, 512],
])("with %i MiB and payloads of %i MiB, the pool has %i MiB", (memoryMib, payloadMib, poolMib) => {
  expect(poolBytesOf(memoryMib * MIB, payloadMib * MIB)).toBe(poolMib * MIB);
});
