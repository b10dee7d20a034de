/** Tests power cuts while segments are compressed and merged, and damage in compressed files. */
import { describe, expect, it } from "vitest";
import { COMPRESSION_SIZES } from "../../../src/store/retention/compressor.ts";
import { sample } from "../../support/effort.ts";
import { FOREVER, policy, readAll } from "../contracts/message-store.stream.ts";
import { fleet, PackedStore } from "./packed-store.ts";
import { keepOnly } from "./store-on-disk.ts";

const ALL = fleet(18, 15).all;
const indexOf = (segment: string) => segment.replace(".seg", ".idx");
const packed = async (segmentBytes = 12_000) => (await PackedStore.filled(ALL, { segmentBytes })).pack();

/** Flips a bit in one of the file's first separately compressed parts. Part 0 holds the timestamps. */
function flip(home: PackedStore, piece: number): void {
  const bytes = home.disk.content(home.packed()[0]!);
  let at = 72;
  for (let i = 0; i < piece; i += 1) at += bytes.readUInt32LE(at);
  bytes[at + 66]! ^= 1;
}

it("a kill or a power cut at any step of compression and merging loses nothing", async () => {
  const { all } = fleet(4, 130);
  const plain = await PackedStore.filled(
    all,
    { segmentBytes: 16_000, compressionSizes: COMPRESSION_SIZES },
    4,
  );
  let call = 1;
  for (let isCut = true; isCut; call += 1) {
    const home = await plain.twin();
    const { disk } = home;
    for (const name of disk.paths()) disk.replace(name, disk.content(name));
    disk.fault = { call: disk.calls + call, kind: "freeze" };
    await home.pack().catch(() => undefined);
    isCut = disk.calls >= disk.fault.call;
    for (const left of [disk.copy(), disk.afterPowerLoss()]) {
      await (await home.start(left)).expectToHave(all);
      await (await home.pack()).expectToHave(all);
      expect(home.packed().length).toBeLessThan(plain.mark.segment - 1);
    }
  }
  expect(call).toBeGreaterThan(60);
});

describe.each(["while it runs", "at a start"])("damage in a compressed file, found %s,", (when) => {
  const noticed = async (home: PackedStore) => (when === "at a start" ? home.start() : home);

  it.each(["packed", "plain"])(
    "is repaired from a peer with %s files, wherever a bit is flipped or a file is truncated",
    async (kind) => {
      const [sound, peer] = [
        await packed(),
        await (kind === "packed" ? packed(9_000) : PackedStore.filled(ALL)),
      ];
      const segment = sound.packed()[0]!;
      for (const name of [segment, indexOf(segment)]) {
        for (let at = 0; at < sound.disk.content(name).length; at += sample(131, 3)) {
          for (const isCut of [false, true]) {
            const home = await sound.twin();
            if (isCut) keepOnly(home.disk, name, at);
            else home.disk.content(name)[at]! ^= 1 << (at % 8);
            await (await noticed(home)).repair([peer.source]);
            await home.expectToHave(ALL);
            expect(home.packed()).toContain(segment);
          }
        }
      }
    },
  );

  it.each(["segment", "index", "segment index", "piece index", "times index"])(
    "is repaired when these parts are lost: %s",
    async (lost) => {
      const [home, peer] = [await packed(), await packed(9_000)];
      const segment = home.packed()[0]!;
      if (/piece|times/.test(lost)) flip(home, lost.includes("times") ? 0 : 2);
      if (lost.includes("segment")) await home.disk.unlink(segment);
      if (lost.includes("index")) await home.disk.unlink(indexOf(segment));
      await (await noticed(home)).repair([peer.source]);
      await home.expectToHave(ALL);
      await (await home.start()).expectToHave(ALL);
    },
  );

  it("fails the reads that reach it, and is repaired by a peer whose own copy is damaged in a different place", async () => {
    const [one, other] = [await packed(), await packed()];
    flip(one, 1);
    flip(other, 2);
    await Promise.all([noticed(one), noticed(other)]);
    for (const asked of [{}, { topics: { ids: [1] } }])
      await expect(readAll(one.store, asked)).rejects.toMatchObject({ code: "not_ready" });
    expect((await readAll(one.store, { topics: { ids: [18] } })).messages).toHaveLength(15);
    expect([await one.repair([other.source]), await other.repair([one.source])]).toEqual([
      ["repaired"],
      ["repaired"],
    ]);
    for (const home of [one, other]) await home.expectToHave(ALL);
  });

  it("is repaired by a peer that has already dropped the expired messages next to the damage", async () => {
    const [home, peer] = [await packed(), await packed()];
    const nowMs = ALL[18]!.timestampMs + 1;
    for (const { store } of [home, peer])
      await store.retain(policy({ nowMs, topic: () => ({ ...FOREVER, ageMs: 1 }) }));
    await peer.pack();
    flip(home, 1);
    expect(await (await noticed(home)).repair([peer.source], ["removed"])).toEqual(["repaired"]);
    await home.expectToHave(ALL.slice(18));
    if (when === "while it runs") expect((await readAll(home.store, { after: 18 })).gaps).toEqual([]);
  });

  it("without a peer loses only the messages that were compressed together, and none if it hits only timestamps", async () => {
    const home = await packed();
    flip(home, 0);
    expect(await (await noticed(home)).repair([])).toEqual(["repaired"]);
    await home.expectToHave(ALL);
    flip(home, 1);
    expect(await (await noticed(home)).repair([])).toEqual(["damaged"]);
    const { holes } = (await home.damaged())[0]!;
    expect(await home.repair([], ["damaged"])).toEqual(["repaired"]);
    const left = ALL.filter(
      ({ topic, position }) => !holes.some((it) => it.topicId === topic.id && position <= it.through),
    );
    expect(ALL.length - left.length).toBeLessThan(16);
    await (await home.start()).expectToHave(left);
    expect((await readAll(home.store, { topics: { ids: [1] } })).gaps).toHaveLength(1);
    expect((await readAll(home.store, { topics: { ids: [18] } })).gaps).toEqual([]);
  });
});

it.each(["plain", "packed", "packed, with its index"])(
  "a large lost file (%s) is restored from a peer with compressed files",
  async (kind) => {
    const { all } = fleet(2_000, 12);
    const home = await PackedStore.filled(
      all,
      { segmentBytes: 2_000_000, compressionSizes: COMPRESSION_SIZES },
      2_000,
    );
    const peer = await (await home.twin()).pack();
    if (kind !== "plain") await home.pack();
    await home.disk.unlink(peer.packed()[0]!);
    if (kind.includes("index")) await home.disk.unlink(indexOf(peer.packed()[0]!));
    expect(await (await home.start()).repair([peer.source])).toEqual(["repaired"]);
    await home.expectToHave(all);
  },
);
