/** Tests `startOfHistory` on real segments: its results compared with a naive model, and its disk reads as the store grows. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { HistoryStartQuery, TopicSelection } from "../../../src/store/message-store.ts";
import { GROUP_HEADER_BYTES } from "../../../src/store/messages/format/block.ts";
import { SEGMENT_HEADER_BYTES } from "../../../src/store/messages/format/segment-format.ts";
import type { SegmentStore } from "../../../src/store/segment-store.ts";
import { sample } from "../../support/effort.ts";
import { pastAmong } from "../../support/naive-past.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import {
  EMPTY_MARK,
  FOREVER,
  policy,
  positions,
  query,
  readAll,
  rewriteAll,
  Stream,
  topicOf,
} from "../contracts/message-store.stream.ts";
import { opened, path } from "./store-on-disk.ts";

const TOPICS = 30;
const topic = fc.integer({ min: 1, max: TOPICS });

const step = fc.oneof(
  {
    weight: 8,
    arbitrary: fc.record({
      kind: fc.constant("append" as const),
      topics: fc.array(topic, { minLength: 1, maxLength: 20 }),
      rounds: fc.constantFrom(1, 1, 3, 20),
      stepMs: fc.constantFrom(0, 1, 50),
      expiresEvery: fc.constantFrom(0, 0, 1, 3),
      bytes: fc.constantFrom(0, 10, 200),
      isSynced: fc.boolean(),
    }),
  },
  fc.record({ kind: fc.constant("trim" as const), topics: fc.array(topic), ageMs: fc.nat(500) }),
  fc.record({ kind: fc.constant("forget" as const), topic }),
  fc.record({ kind: fc.constantFrom("rewrite" as const, "restart" as const) }),
);

const question = fc.record({
  ids: fc.oneof(
    fc.array(topic, { maxLength: 3 }),
    fc.constant(Array.from({ length: TOPICS }, (_, i) => i + 1)),
  ),
  isPredicate: fc.boolean(),
  last: fc.constantFrom(0, 1, 2, 10, 100, Infinity),
  /** `since` and `through` are fractions of the stream's length. */
  since: fc.option(fc.double({ min: 0, max: 1.1, noNaN: true })),
  through: fc.constantFrom(1, 1, 0.9, 0.4),
});

test("reading from the position that startOfHistory finds returns the same history as a full scan", async () => {
  const property = fc.property(
    fc.array(step, { minLength: 4, maxLength: 25, size: "max" }),
    fc.array(question, { minLength: 12, maxLength: 12 }),
    fc.constantFrom(0, 5_000, 1e9),
    fc.constantFrom(1_000, 20_000),
    async (steps, questions, recentBytesMax, segmentBytes) => {
      const [disk, stream, gone] = [new SimulatedDisk(), new Stream(), new Set<number>()];
      const options = {
        recentBytesMax,
        segmentBytes,
        resolve: (id: number) => (gone.has(id) ? undefined : topicOf(id)),
      };
      let store = await opened(disk, EMPTY_MARK, options);
      for (const one of steps) {
        if (one.kind === "append") {
          for (const id of Array(one.rounds)
            .fill(one.topics)
            .flat()
            .filter((id) => !gone.has(id))) {
            const expiresAtMs = stream.all.length % one.expiresEvery === 0 ? stream.timeMs + 100 : 0;
            store.append([stream.message(id, { payload: "p".repeat(one.bytes), expiresAtMs })]);
            stream.timeMs += one.stepMs - 1;
          }
          if (one.isSynced) await store.sync();
        } else if (one.kind === "trim") {
          const limitsOf = (id: number) =>
            one.topics.includes(id) ? { ...FOREVER, ageMs: one.ageMs } : FOREVER;
          await store.retain(policy({ nowMs: stream.timeMs, topic: limitsOf }));
        } else if (one.kind === "forget") {
          await store.sync();
          gone.add(one.topic);
          store.forget(one.topic);
        } else if (one.kind === "rewrite") await rewriteAll(store);
        else {
          const mark = await store.sync();
          await store.close();
          store = await opened(disk, mark, options);
        }
      }
      const nowMs = stream.timeMs;
      const at = (share: number): number => Math.floor(share * stream.all.length);
      for (const { ids, isPredicate, last, since, through } of questions) {
        const topics = isPredicate ? { accepts: (id: number) => ids.includes(id) } : { ids };
        const sinceMs = since === null ? 0 : (stream.all[at(since)]?.timestampMs ?? nowMs + 1);
        const past: HistoryStartQuery = { topics, last, sinceMs, nowMs, through: at(through) };
        const kept = stream.all.filter(
          ({ topic: { id }, position }) =>
            ids.includes(id) &&
            !gone.has(id) &&
            position <= past.through &&
            position > store.trimmedThrough({ ids: [id] }),
        );
        const after = await store.startOfHistory(past);
        const { messages } = await readAll(store, { topics, after, through: past.through });
        const unexpired = messages.filter(({ expiresAtMs }) => expiresAtMs === 0 || expiresAtMs > nowMs);
        expect(after).toBeLessThanOrEqual(past.through);
        expect(positions({ messages: unexpired })).toEqual(positions({ messages: pastAmong(kept, past) }));
      }
    },
  );
  await fc.assert(property, { numRuns: sample(25, 1_500) });
}, 600_000);

describe("finding the start of a requested history in a store that is ten times larger", () => {
  const [OLD, RARE] = [(id: number) => id > 1_000 && id <= 1_040, 2_000];
  /** The minimum number of segments in the large store. A full scan would need seven disk calls for each. */
  const LARGE_SEGMENTS_MIN = 60;
  /** Builds a store with 40 old topics, followed by 64 busy topics and one rare topic with twelve messages. */
  async function grown(count: number) {
    const [disk, stream] = [new SimulatedDisk(), new Stream()];
    const store = await opened(disk, EMPTY_MARK, { segmentBytes: 40_000 });
    for (let i = 0; i < 80; i += 1) stream.message(1_001 + (i % 40));
    for (let i = 0; i < count; i += 1) stream.message(i % (count / 12) === 0 ? RARE : 1 + (i % 64));
    store.append(stream.all);
    const mark = await store.sync();
    await store.close();
    return { disk, stream, mark };
  }
  const stores = Promise.resolve().then(async () => [await grown(12_000), await grown(120_000)]);

  /** The number of disk calls for the search and the first page, in the small and in the large store. */
  async function callsFor(topics: TopicSelection, last: number, agoMs?: number): Promise<number[]> {
    const calls: number[] = [];
    expect((await stores)[1]?.mark.segment).toBeGreaterThan(LARGE_SEGMENTS_MIN);
    for (const { disk, stream, mark } of await stores) {
      const store = await opened(disk, mark, { segmentBytes: 40_000 });
      const sinceMs = agoMs === undefined ? 0 : stream.timeMs - agoMs;
      const past = { topics, last, sinceMs, nowMs: 0, through: mark.position };
      // Run the search once before measuring, because the first run also has to open the segment files.
      const cold = disk.calls;
      await store.read(query({ topics, after: await store.startOfHistory(past) }));
      expect(disk.calls - cold).toBeLessThan(2 * LARGE_SEGMENTS_MIN);
      const before = disk.calls;
      const page = await store.read(query({ topics, after: await store.startOfHistory(past) }));
      calls.push(disk.calls - before);
      const matching = stream.all.filter(({ topic: { id } }) =>
        "ids" in topics ? topics.ids.includes(id) : topics.accepts(id),
      );
      expect(positions(page)).toEqual(positions({ messages: pastAmong(matching, past) }));
      await store.close();
    }
    return calls;
  }

  test.each<[string, TopicSelection, number, number?]>([
    ["one topic", { ids: [7] }, 10],
    ["a few topics", { ids: [7, 8, 9] }, 10],
    ["all topics", { accepts: () => true }, 10],
    ["a topic with only old messages", { ids: [1_001] }, 10],
    ["a predicate that matches only old topics", { accepts: OLD }, 10],
    ["a predicate that matches nothing", { accepts: () => false }, 10],
    ["a start time", { ids: [7] }, Infinity, 1_000],
    ["a start time and a message count", { accepts: () => true }, 10, 1_000],
  ])("needs about as many disk calls for %s", async (_name, topics, last, agoMs) => {
    const [small = 0, large] = await callsFor(topics, last, agoMs);
    // A binary search takes three or four more steps.
    expect(large).toBeLessThanOrEqual(small + 8);
  });

  test("needs at most twice as many disk calls for a topic that is spread over the whole store", async () => {
    const [small = 0, large] = await callsFor({ ids: [RARE] }, 10);
    expect(large).toBeLessThanOrEqual(2 * small);
  });
});

async function lastOf(store: SegmentStore, last: number, sinceMs = 0): Promise<number> {
  return store.startOfHistory({ ...query(), last, sinceMs, nowMs: 0 });
}

test("the search for the last N messages counts a message that fills a whole page as one", async () => {
  const [store, stream] = [await opened(new SimulatedDisk()), new Stream()];
  for (let i = 0; i < 5; i += 1) store.append([stream.message(1, { payload: new Uint8Array(1_100_000) })]);
  await store.sync();
  expect(await lastOf(store, 3)).toBe(2);
});

test("100 concurrent searches for the start of a history are all correct while retention and a file rewrite run", async () => {
  const [store, stream] = [await opened(new SimulatedDisk()), new Stream()];
  for (let i = 0; i < 200; i += 1) store.append(stream.batch(1, 2));
  await store.sync();
  const sinceMs = stream.all[300]!.timestampMs;
  const topics = { ids: [1] };
  const searches = Array.from({ length: 100 }, () =>
    store.startOfHistory({ ...query({ topics }), last: 1_000, sinceMs, nowMs: 0 }),
  );
  await store.retain(
    policy({ nowMs: sinceMs, topic: (id) => (id === 1 ? { ...FOREVER, ageMs: 50 } : null) }),
  );
  await rewriteAll(store);
  expect(new Set(await Promise.all(searches))).toEqual(new Set([300]));
});

test("a damaged timestamp in a block header fails with store_corrupt instead of giving a wrong start", async () => {
  const [disk, stream] = [new SimulatedDisk(), new Stream()];
  const store = await opened(disk);
  for (let i = 0; i < 200; i += 1) store.append(stream.batch(1));
  const { segment } = await store.sync();
  const sinceMs = stream.all[2]!.timestampMs;
  expect(await lastOf(store, Infinity, sinceMs)).toBe(2);
  const { bytes } = disk.file(path((segment >>> 1) + 1, "seg"));
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  view.setFloat64(SEGMENT_HEADER_BYTES + GROUP_HEADER_BYTES + 40, 1, true);
  await expect(lastOf(store, Infinity, sinceMs)).rejects.toMatchObject({ code: "store_corrupt" });
});
