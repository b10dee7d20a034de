/** Tests that compressing the store's files does not change the result of any read. */

import { describe, expect, it } from "vitest";
import { SLAB_BYTES_MAX } from "../../../src/base/runtime/tune-thread.ts";
import type { MemberStore } from "../../../src/store/member-store.ts";
import type { TopicSelection } from "../../../src/store/message-store.ts";
import { COMPRESSION_SIZES } from "../../../src/store/retention/compressor.ts";
import { Chance } from "../../sim/world/chance.ts";
import { sample } from "../../support/effort.ts";
import {
  FOREVER,
  PUBLISHERS,
  policy,
  query,
  readAll,
  Stream,
  show,
} from "../contracts/message-store.stream.ts";
import { fleet, PackedStore } from "./packed-store.ts";

const noise = (chance: Chance, length: number) =>
  Buffer.from(Array.from({ length }, () => chance.whole(0, 255)));

function anyMessages(stream: Stream, chance: Chance, ids: readonly number[], count: number) {
  return Array.from({ length: count }, () => {
    stream.timeMs += chance.pick([-1, -1, 0, 7, 100_000]);
    return stream.message(chance.of(0.3) ? ids[0]! : chance.pick(ids), {
      payload: chance.of(0.02) ? noise(chance, 900) : "ä".repeat(chance.whole(0, 30)),
      contentType: chance.pick(["", "", "text/ü"]),
      properties: noise(chance, chance.pick([0, 0, 5])),
      sessionNumber: chance.pick([0, 3, 2 ** 40]),
      publisher: chance.of(0.5) ? PUBLISHERS[1]! : chance.pick(PUBLISHERS),
      qos: chance.pick([0, 1, 2] as const),
      retain: chance.of(0.2),
      expiresAtMs: chance.of(0.2) ? stream.timeMs + chance.whole(1, 1e7) : 0,
    });
  });
}

/** Runs random reads of every kind, chosen by the seed, and returns their results. */
async function answers(
  store: MemberStore,
  stream: Stream,
  ids: readonly number[],
  seed: number,
  isWhole: boolean,
) {
  const chance = new Chance(seed);
  const found: unknown[] = ids.map((id) => store.stats(id));
  for (let i = 0; i < 12; i += 1) {
    const share = chance.pick([0.05, 0.5, 1]);
    const some = ids.filter(() => chance.of(share));
    const topics = chance.pick<TopicSelection>([
      { ids: [chance.pick(ids)] },
      { ids: some },
      { accepts: (id) => some.includes(id) },
    ]);
    const after = chance.whole(0, stream.all.length);
    const through = chance.whole(after, stream.all.length + 5);
    const asked = {
      topics,
      after,
      through,
      messagesMax: chance.pick([3, 50, 1e6]),
      bytesMax: chance.pick([200, 1e6]),
    };
    const { messages, ...page } = await store.read(asked);
    const all = await readAll(store, asked);
    const sinceMs = chance.of(0.3) ? 0 : chance.pick(stream.all).timestampMs + chance.whole(-1, 1);
    const last = chance.pick([1, 20, Number.POSITIVE_INFINITY]);
    const start = await store.startOfHistory({ topics, through, last, sinceMs, nowMs: stream.timeMs });
    const past = await readAll(store, { topics, after: start, through });
    // Compare `start` only if retention removed nothing. Otherwise it may point to a message that only the uncompressed file has.
    found.push(page, all.gaps, isWhole && start, store.trimmedThrough(topics, after));
    found.push(...[messages, all.messages, past.messages].map((it) => it.map(show).join("\n")));
  }
  return found;
}

it.each(Array.from({ length: sample(12, 400) }, (_, seed) => seed))(
  "every kind of read is the same before, during and after compression, and after a restart (seed %i)",
  async (seed) => {
    const chance = new Chance(seed);
    const step = chance.pick([1, 5_003]);
    const ids = Array.from({ length: chance.pick([1, 5, 40, 150]) }, (_, i) => 1 + i * step);
    const packSizes = {
      groupBytesMax: chance.pick([1_000, 8_000, 1e6]),
      pieceBytes: chance.pick([20, 400, 12_000]),
    };
    const home = await new PackedStore({
      compressionSizes: packSizes,
      segmentBytes: chance.pick([3_000, 20_000]),
    }).start();
    const stream = new Stream();
    let [isWhole, packedBytes] = [true, 0];
    for (let round = 0; round < 4; round += 1) {
      const live = ids.filter((id) => !home.deleted.has(id));
      for (let i = 0; i < 12; i += 1)
        await home.write(anyMessages(stream, chance, live, chance.whole(1, 50)));
      if (round > 1) {
        isWhole = false;
        const limits = [FOREVER, { ...FOREVER, bytes: 300 }, { ...FOREVER, ageMs: 1e7 }];
        if (live.length > 1) home.deleted.add(chance.pick(live));
        const topic = (id: number) => (home.deleted.has(id) ? null : limits[(id + seed) % 3]!);
        await home.store.retain(policy({ nowMs: stream.timeMs, topic }));
      }
      const ask = () => answers(home.store, stream, ids, 4 * seed + round, isWhole);
      const before = await ask();
      const [during] = await Promise.all([ask(), home.pack()]);
      expect(during).toEqual(before);
      expect(await ask()).toEqual(before);
      packedBytes += home.store.figures.compressedBytes;
      if (chance.of(0.3))
        for (const name of home.packed()) await home.disk.unlink(name.replace(".seg", ".idx"));
      await home.start();
      expect(await ask()).toEqual(before);
      if (isWhole) await home.expectToHave(stream.all);
    }
    expect(packedBytes).toBeGreaterThan(0);
  },
);

describe("a compressed store of readings from 500 devices", () => {
  const stream = fleet(500, 60);
  const packSizes = { groupBytesMax: 300_000, pieceBytes: 4_000 };
  let packed: Promise<PackedStore> | undefined;
  const twin = async () => {
    packed ??= PackedStore.filled(
      stream.all,
      { segmentBytes: 700_000, compressionSizes: packSizes },
      500,
    ).then((it) => it.pack());
    return (await packed).twin();
  };

  it("uses under 20 bytes per reading, in one file", async () => {
    const home = await twin();
    expect(home.packed()).toHaveLength(1);
    expect(home.store.figures.compressedBytes / 26_000).toBeLessThan(20);
    await home.expectToHave(stream.all);
  });

  it("reads one device's history and finds a timestamp without loading most of the file", async () => {
    const home = await twin();
    const read = await home.counting("seg");
    read.bytes = 0;
    expect((await readAll(home.store, { topics: { ids: [77] }, through: 20_000 })).messages).toHaveLength(40);
    expect(read.bytes).toBeLessThan(home.store.figures.compressedBytes / 2);
    const sinceMs = stream.all[12_345]!.timestampMs;
    expect(
      await home.store.startOfHistory({
        topics: { ids: [] },
        through: 1e9,
        last: Infinity,
        sinceMs,
        nowMs: 0,
      }),
    ).toBe(12_345);
    expect(home.store.figures.cacheBytes).toBeLessThan(packSizes.groupBytesMax / 2);
  });

  it("serves many readers of all topics within its cache limit, without reading the same data again for each page", async () => {
    const home = await twin();
    const read = await home.counting("seg");
    read.bytes = 0;
    const cursors = Array.from({ length: 12 }, (_, i) => i * 2_000);
    for (let page = 0; page < 100; page += 1) {
      for (const [i, after] of cursors.entries()) {
        const { messages, next } = await home.store.read(query({ after, messagesMax: 20 }));
        expect(messages.map(show).join()).toBe(
          stream.all
            .slice(after, after + 20)
            .map(show)
            .join(),
        );
        cursors[i] = next;
      }
      expect(home.store.figures.cacheBytes).toBeLessThan(4.2 * packSizes.groupBytesMax);
    }
    // If each page read its compressed data again, the total would be 170 times the file's size.
    expect(read.bytes).toBeLessThan(6 * home.store.figures.compressedBytes);
  });

  it.each([{ ids: [7, 8] }, { accepts: () => true }])(
    "lets other work run during a loop of cached reads of %o",
    async (topics) => {
      const { store } = await twin();
      const asked = query({ topics, messagesMax: 10 });
      await store.read(asked);
      let [hasTurned, reads] = [false, 0];
      setImmediate(() => {
        hasTurned = true;
      });
      for (; !hasTurned && reads < 1_000; reads += 1) await store.read(asked);
      expect(reads).toBeLessThan(300);
    },
  );

  it("caches no index after a start, and empties its cache after idle retention rounds", async () => {
    const { store } = await twin();
    expect(store.figures.cacheBytes).toBe(0);
    const { messages } = await store.read(query({ messagesMax: 1 }));
    expect(messages[0]!.payload.buffer.byteLength).toBeLessThanOrEqual(SLAB_BYTES_MAX);
    expect(store.figures.cacheBytes).toBeGreaterThan(0);
    for (let round = 0; round < 3; round += 1) await store.retain(policy({}));
    expect(store.figures.cacheBytes).toBe(0);
  });

  it("removes exactly the messages that are too old, also across a restart, and frees their space", async () => {
    const home = await twin();
    const before = home.store.figures.compressedBytes;
    for (const gone of [1, 777, 800, 20_001]) {
      const nowMs = stream.all[gone]!.timestampMs + 1_000;
      await home.store.retain(policy({ nowMs, topic: () => ({ ...FOREVER, ageMs: 1_000 }) }));
      await home.start();
      const { messages, gaps } = await readAll(home.store);
      expect([messages.length, messages[0]!.position, gaps]).toEqual([30_000 - gone, gone + 1, [gone]]);
    }
    await home.pack();
    expect(home.store.figures.compressedBytes).toBeLessThan(before / 2);
    await home.expectToHave(stream.all.slice(20_001));
  });
});

it("a segment of incompressible pictures stays uncompressed, and large messages among readings survive compression", async () => {
  const [chance, stream] = [new Chance(1), new Stream()];
  for (let i = 0; i < 8; i += 1) stream.message(1, { payload: noise(chance, 90_000) });
  const home = await PackedStore.filled(
    stream.all,
    { segmentBytes: 400_000, compressionSizes: COMPRESSION_SIZES },
    1,
  );
  expect((await home.pack()).packed()).toEqual([]);
  for (let i = 0; i < 8; i += 1) {
    const payload = i % 2 === 0 ? noise(chance, 90_000) : "text ".repeat(20_000);
    await home.write([stream.message(2), stream.message(1, { payload })]);
  }
  expect((await home.pack()).packed()).toHaveLength(1);
  await home.expectToHave(stream.all);
});

it.each([
  ["while the node is stopping", { isWanted: () => false }],
  ["without enough free space", { freeSpaceBytes: 1_000 }],
])("nothing is compressed %s, and no file is left behind", async (_, limits) => {
  const home = await PackedStore.filled(fleet(20, 100).all, { segmentBytes: 100_000 });
  const before = home.disk.paths();
  await home.pack(limits);
  expect([home.packed(), home.disk.paths()]).toEqual([[], before]);
  expect((await home.pack()).packed()).not.toEqual([]);
});
