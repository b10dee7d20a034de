/** Measures the buffers that searches for the last messages hold while they wait for their next read. */
import { expect, test } from "vitest";
import { collect } from "../../support/garbage.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import { EMPTY_MARK, Stream } from "../contracts/message-store.stream.ts";
import { opened } from "./store-on-disk.ts";

const MIB = 1024 * 1024;

function bufferBytes(): number {
  // The second collection waits until the first one's buffers are freed.
  collect();
  collect();
  return process.memoryUsage().arrayBuffers;
}

test("a hundred searches hold no more messages than the two reads that a small store runs at once", async () => {
  const store = await opened(new SimulatedDisk(), EMPTY_MARK, { segmentBytes: 64 * MIB, cacheBytesMax: 0 });
  const stream = new Stream();
  for (let count = 0; count < 12; count += 1) {
    store.append([stream.message(1, { payload: Buffer.alloc(MIB / 2) })]);
    await store.sync();
  }
  const before = bufferBytes();
  const query = { topics: { ids: [1] }, last: 8, sinceMs: 0, nowMs: 0, through: 12 };
  const searches = Array.from({ length: 100 }, () => store.startOfHistory(query));
  await Promise.race(searches);
  const heldBytes = bufferBytes() - before;
  expect(new Set(await Promise.all(searches))).toEqual(new Set([4]));
  expect(heldBytes).toBeLessThan((2 + 1) * 2 * MIB);
});
