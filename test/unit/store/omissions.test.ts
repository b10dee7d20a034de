/** Tests the removal of messages that are gone, have expired, or came after the jobs that a full backlog keeps. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { noise } from "../../../load/lib/noise.ts";
import type { MessageStore } from "../../../src/store/message-store.ts";
import type { GoneMessages, RetentionPolicy } from "../../../src/store/retention-store.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import { EMPTY_MARK, policy, readAll, rewriteAll, Stream } from "../contracts/message-store.stream.ts";
import { opened } from "./store-on-disk.ts";

const NOBODY = Number.POSITIVE_INFINITY;
const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;

async function positionsIn(store: MessageStore, id: number): Promise<number[]> {
  const { messages } = await readAll(store, { topics: { ids: [id] } });
  expect(store.stats(id).messages).toBe(messages.length);
  return messages.map(({ position }) => position);
}

/** Returns a policy under which these messages of topic 1 are gone, while a consumer holds the whole topic. */
function gone(kind: keyof GoneMessages, positions: readonly number[], nowMs = 0): RetentionPolicy {
  const ranges = positions.map((through) => ({ after: through - 1, through }));
  return policy({
    nowMs,
    gone: new Map([[1, { unneeded: [], overdue: [], [kind]: ranges }]]),
    holds: async () => () => 0,
  });
}

describe("messages that are gone", () => {
  it("leave the reads and the files, wherever they lie, and do not return after a restart", async () => {
    const cases = fc.array(
      fc.record({ id: fc.constantFrom(1, 2), isGone: fc.boolean(), syncs: fc.boolean() }),
      {
        minLength: 1,
        maxLength: 40,
        size: "max",
      },
    );
    const property = fc.asyncProperty(cases, async (messages) => {
      const disk = new SimulatedDisk();
      const store = await opened(disk);
      const stream = new Stream();
      for (const { id, syncs } of messages) {
        store.append([stream.message(id)]);
        if (syncs) await store.sync();
      }
      let mark = await store.sync();
      const where = (id: number, isGone?: boolean): number[] =>
        messages.flatMap((it, at) => (it.id === id && it.isGone === (isGone ?? it.isGone) ? at + 1 : []));
      await store.retain(gone("unneeded", where(1, true)));
      await rewriteAll(store, (committed) => {
        mark = committed;
      });
      expect(await positionsIn(store, 1)).toEqual(where(1, false));

      await store.retain(gone("unneeded", where(1, true), HOUR_MS));
      const bytes = store.bytes();
      await rewriteAll(store, undefined, { bytesMax: 1e12, atCheckpoint: (work) => work(mark) });
      expect(store.bytes()).toBeLessThanOrEqual(bytes);
      await store.close();
      const restarted = await opened(disk, mark);
      expect(await positionsIn(restarted, 1)).toEqual(where(1, false));
      expect(await positionsIn(restarted, 2)).toEqual(where(2));
    });
    await fc.assert(property, { numRuns: 40 });
  });

  it.each([
    ["unneeded", []],
    ["overdue", [2]],
  ] as const)("are a gap for readers, and for a backlog only if overdue (%s)", async (kind, backlogGaps) => {
    const store = await opened(new SimulatedDisk());
    store.append(new Stream().batch(1, 1, 1));
    await store.retain(gone(kind, [2]));
    await rewriteAll(store);
    expect((await readAll(store)).gaps).toEqual([2]);
    expect((await readAll(store, { isBacklog: true })).gaps).toEqual(backlogGaps);
    expect((await readAll(store, { after: 2 })).gaps).toEqual([]);
  });

  it("make a large file be rewritten at once, but not again before a pause", async () => {
    const store = await opened(new SimulatedDisk(), EMPTY_MARK, { segmentBytes: 1_000_000 });
    const stream = new Stream();
    store.append([...stream.batch(1, 1, 1), stream.message(2, { payload: noise(600_000) })]);
    const leftAfter = async (positions: readonly number[], nowMs: number): Promise<number[]> => {
      await store.retain(gone("unneeded", positions, nowMs));
      await rewriteAll(store);
      return positionsIn(store, 1);
    };
    expect(await leftAfter([2], 0)).toEqual([1, 3]);
    expect(await leftAfter([2, 3], 1_000)).toEqual([1, 3]);
    expect(await leftAfter([2, 3], MINUTE_MS)).toEqual([1]);
  });
});

describe("expired messages", () => {
  it("go up to the first message of their topic that is still kept", async () => {
    const store = await opened(new SimulatedDisk());
    const stream = new Stream();
    const startMs = stream.timeMs;
    const expiries = { 1: [1, 1, 0, 1], 2: [0, 1], 3: [1, 3, 1], 4: [1] };
    for (const [id, hours] of Object.entries(expiries))
      for (const hour of hours)
        store.append([stream.message(Number(id), { expiresAtMs: hour && startMs + hour * HOUR_MS })]);
    const countsAt = async (hour: number): Promise<number[]> => {
      await store.retain(
        policy({ expiredBeforeMs: startMs + hour * HOUR_MS, holds: async () => () => NOBODY }),
      );
      return Promise.all([1, 2, 3, 4].map(async (id) => (await positionsIn(store, id)).length));
    };
    expect(await countsAt(0.5)).toEqual([4, 2, 3, 1]);
    expect(await countsAt(2)).toEqual([2, 2, 2, 0]);
    expect(await countsAt(4)).toEqual([2, 2, 0, 0]);
  });

  it("go from all topics, although a round reads only some", async () => {
    const store = await opened(new SimulatedDisk(), EMPTY_MARK, { segmentBytes: 1_000_000 });
    const stream = new Stream();
    for (let id = 1; id <= 1_500; id += 1) stream.message(id, { expiresAtMs: stream.timeMs + 1 });
    store.append(stream.all);
    const limits = policy({ expiredBeforeMs: stream.timeMs + MINUTE_MS });
    await store.retain(limits);
    expect((await readAll(store)).messages).toHaveLength(500);
    await store.retain(limits);
    expect((await readAll(store)).messages).toEqual([]);
  });
});

describe("a backlog that stays full", () => {
  const SIZES = { segmentBytes: 50_000, bytesMax: 200_000, heldBytesMax: 100_000 };

  it.each([
    ["nobody else reads its topics", NOBODY],
    ["a session that never returns reads them too", 0],
  ])("keeps its jobs, counts the later ones that go, and stays bounded, if %s", async (_, sessionsAbove) => {
    const disk = new SimulatedDisk();
    const store = await opened(disk, EMPTY_MARK, { segmentBytes: SIZES.segmentBytes });
    const stream = new Stream();
    const publish = async (...ids: number[]): Promise<void> => {
      for (const id of ids) {
        store.append([
          stream.message(id, { payload: noise(5_000), qos: stream.all.length % 3 === 0 ? 0 : 1 }),
        ]);
        await store.sync();
      }
    };
    for (let count = 0; count < 100; count += 1) await publish(1);
    const jobs = await positionsIn(store, 1);
    let lost = 0;
    const limits = policy({
      ...SIZES,
      holds: async () => (_, holders) => (holders === "sessions" ? sessionsAbove : 0),
      fullBacklog: () => ({ after: 0, through: 100, consumersAbove: NOBODY, losslessAbove: NOBODY }),
      onLaterJobs(ranges) {
        for (const { messages } of ranges) lost += messages;
      },
    });
    await store.retain(limits);
    const keptBytes = store.bytes();
    let bytesMax = 0;
    for (let round = 0; round < 60; round += 1) {
      // Topic 1 has the kept jobs, and topic 2 only later ones.
      await publish(1, 2, 1, 1, 2, 1, 1, 2, 1, 1);
      expect((await store.retain(limits)).excess?.has(1)).toBe(true);
      await rewriteAll(store);
      bytesMax = Math.max(bytesMax, store.bytes());
    }
    expect(bytesMax).toBeLessThan(keptBytes + 2 * (SIZES.bytesMax + SIZES.heldBytesMax));
    const [first, second] = [await positionsIn(store, 1), await positionsIn(store, 2)];
    expect(first.slice(0, jobs.length)).toEqual(jobs);
    expect(first.at(-1)).toBe(stream.all.length);
    expect(lost).toBe(stream.all.length - first.length - second.length);
    const ofFirst = { ids: [1] };
    expect(store.trimmedThrough(ofFirst, 0, 100)).toBe(0);
    expect(store.trimmedThrough(ofFirst, 100, 101, true)).toBeGreaterThan(100);
  });
});
