/** Tests that reading a few quiet topics does not get more expensive as other topics fill the store. */
import { describe, expect, test } from "vitest";
import { TopicBitmap } from "../../../src/store/messages/segments/topic-bitmap.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import { EMPTY_MARK, positions, query, Stream } from "../contracts/message-store.stream.ts";
import { opened, segmentsOf } from "./store-on-disk.ts";

const QUIET = 99;
const quiet = { topics: { ids: [QUIET] } };

/** Writes one message to a quiet topic, `rounds` batches to other topics, and one more to the quiet topic. */
async function withOthers(rounds: number, recentBytesMax: number) {
  const disk = new SimulatedDisk();
  const store = await opened(disk, EMPTY_MARK, { recentBytesMax });
  const stream = new Stream();
  store.append(stream.batch(QUIET));
  for (let round = 0; round < rounds; round += 1) {
    store.append(stream.batch(1, 2, 3, 4, 5, 6, 7, 8));
    await store.sync();
  }
  store.append(stream.batch(QUIET, 1));
  await store.sync();
  return { disk, store, last: stream.all.length - 1 };
}

describe("a quiet topic among busy ones", () => {
  test("is read from memory if its newest messages are there, however old the reader's cursor is", async () => {
    const { disk, store, last } = await withOthers(60, 2_000);
    expect(segmentsOf(disk).length).toBeGreaterThan(10);
    const page = store.readRecent(query({ ...quiet, after: 1 }));
    expect(page).toEqual({
      messages: [expect.objectContaining({ position: last })],
      next: last + 1,
      trimmedThrough: 0,
    });
    expect(store.readRecent(query(quiet))).toBeNull();
    expect(positions(await store.read(query(quiet)))).toEqual([1, last]);
  });

  test("needs the same number of disk calls with four times as many segments", async () => {
    const calls: number[] = [];
    for (const rounds of [30, 120]) {
      const { disk, store, last } = await withOthers(rounds, 0);
      const before = disk.calls;
      expect(positions(await store.read(query({ ...quiet, after: 1 })))).toEqual([last]);
      calls.push(disk.calls - before);
    }
    expect(calls[1]).toBe(calls[0]);
    expect(calls[0]).toBeLessThan(10);
  });
});

test("a short range of many topics is read without the rest of the burst that it was stored with", async () => {
  const ids = Array.from({ length: 20 }, (_, at) => 1 + 2 * at);
  const readBytes: number[] = [];
  for (const count of [4_000, 40_000]) {
    const disk = new SimulatedDisk();
    const store = await opened(disk, EMPTY_MARK, { recentBytesMax: 0, segmentBytes: 2 ** 26 });
    store.append(new Stream().batch(...Array.from({ length: count }, (_, at) => at + 1)));
    await store.sync();
    const before = disk.readBytes;
    expect(positions(await store.read(query({ topics: { ids }, through: 40 })))).toEqual(ids);
    readBytes.push(disk.readBytes - before);
  }
  expect(readBytes[1]).toBe(readBytes[0]);
  expect(readBytes[0]).toBeLessThan(10_000);
});

describe("a segment's topic bitmap", () => {
  test.each([
    [1, 0],
    [3, 4_000_000_000],
    [1_000, 17],
    [100_000, 4_294_000_000],
  ])("with %i topics from id %i contains all of them, and none of the following ids", (count, first) => {
    const marks = TopicBitmap.of(Array.from({ length: count }, (_, at) => first + at));
    const ids = Array.from({ length: 2 * count }, (_, at) => first + at);
    expect(ids.filter((id) => marks.mayHave(id))).toEqual(ids.slice(0, count));
    expect(marks.bytes).toBeLessThanOrEqual(2 * count);
  });
});

describe("100 quiet topics", () => {
  const ids = Array.from({ length: 100 }, (_, at) => at + 1);
  const others = (count: number): number[] => new Array(count).fill(101);

  /** Stores each batch as a group, and returns what it costs to read the quiet topics from an open segment. */
  async function costOf(batches: readonly number[][], segmentBytes: number) {
    const disk = new SimulatedDisk();
    const store = await opened(disk, EMPTY_MARK, { recentBytesMax: 0, segmentBytes });
    const stream = new Stream();
    for (const batch of batches) {
      store.append(stream.batch(...batch));
      await store.sync();
    }
    await store.read(query({ topics: { ids } }));
    const { calls, readBytes } = disk;
    expect(positions(await store.read(query({ topics: { ids } })))).toEqual(ids);
    return {
      calls: disk.calls - calls,
      bytes: disk.readBytes - readBytes,
      segments: segmentsOf(disk).length,
    };
  }

  test("are read without the later messages of other topics", async () => {
    const alone = await costOf([ids], 2 ** 26);
    expect(await costOf([ids, others(500), others(500)], 2 ** 26)).toEqual(alone);
  });

  test("share their reads of a sealed segment's index", async () => {
    const later = Array.from({ length: 6 }, () => others(2_000));
    const { calls, segments } = await costOf([[...ids, ...others(4_000)], ...later], 2 ** 17);
    expect(segments).toBeGreaterThan(1);
    expect(calls).toBeLessThan(10);
  });
});
