/** Tests rewriting segment files to free the space of removed messages, and which topics lose messages at the byte limit. */
import { describe, expect, it } from "vitest";
import type { EarlyRemoval, RetentionPolicy, RewritePolicy } from "../../../src/store/retention-store.ts";
import type { SegmentStore } from "../../../src/store/segment-store.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import {
  EMPTY_MARK,
  FOREVER,
  policy,
  readAll,
  rewriteAll,
  Stream,
  show,
  topicOf,
} from "../contracts/message-store.stream.ts";
import { opened, segmentsOf } from "./store-on-disk.ts";

const [AUDIT, FLOOD, OTHER] = [1, 2, 3];
const KILOBYTE = { payload: Buffer.alloc(1_000, 7) };

async function mixed(turns: number, segmentBytes = 8_000) {
  const disk = new SimulatedDisk();
  const store = await opened(disk, EMPTY_MARK, { segmentBytes });
  const stream = new Stream();
  for (let turn = 0; turn < turns; turn += 1) {
    store.append([stream.message(FLOOD, KILOBYTE), stream.message(AUDIT), stream.message(FLOOD, KILOBYTE)]);
    await store.sync();
  }
  return { disk, store, stream };
}

async function expectWhole(store: SegmentStore, stream: Stream, id = AUDIT): Promise<void> {
  const { messages, gaps } = await readAll(store, { topics: { ids: [id] }, messagesMax: 7 });
  expect(messages.map(show)).toEqual(stream.all.filter(({ topic }) => topic.id === id).map(show));
  expect(gaps).toEqual([]);
}

const bytesOn = (disk: SimulatedDisk): number =>
  disk.paths().reduce((sum, path) => sum + disk.file(path).bytes.length, 0);

const protecting =
  (...ids: number[]): RetentionPolicy["topic"] =>
  (id) => ({ ...FOREVER, isProtected: ids.includes(id) });

describe("rewriting segment files to free the space of removed messages", () => {
  it("reports a damaged segment once, leaves it unchanged, and frees the space in the others", async () => {
    const { disk, store } = await mixed(20);
    const path =
      disk
        .paths()
        .filter((name) => name.endsWith(".seg"))
        .sort()[2] ?? "";
    disk.file(path).bytes.fill(0, 500, 501);
    const before = Buffer.from(disk.file(path).bytes);
    const reports: string[] = [];
    store.forget(FLOOD);
    while (store.wantsRound)
      await rewriteAll(store, undefined, { onDamaged: ({ message }) => reports.push(message) });
    expect(reports).toEqual([expect.stringContaining(path)]);
    expect(Buffer.from(disk.file(path).bytes)).toEqual(before);
    expect(bytesOn(disk)).toBeLessThan(before.length + 5_000);
    expect((await opened(disk.copy(), await store.sync())).stats(AUDIT).messages).toBe(20);
  });

  it.each([
    ["sealed segments", 8_000],
    ["the active segment", 100_000],
  ])("frees a deleted topic's space in %s", async (_, segmentBytes) => {
    const { disk, store, stream } = await mixed(20, segmentBytes);
    expect(await rewriteAll(store)).toBe(0);
    expect(store.wantsRound).toBe(false);
    store.forget(FLOOD);
    expect(store.wantsRound).toBe(true);
    await rewriteAll(store, undefined, { bytesMax: 1e12 });
    expect(bytesOn(disk)).toBeLessThan(4_000);
    expect(store.held.dead).toBe(0);
    await expectWhole(store, stream);
    await expectWhole(await opened(disk.copy(), await store.sync()), stream);
  });

  it("writes no more than the free disk space allows, and reports how many bytes are still to be freed", async () => {
    const { store } = await mixed(20);
    store.forget(FLOOD);
    const atCheckpoint: RewritePolicy["atCheckpoint"] = async (work) => work(await store.sync());
    const { writtenBytes: written } = await store.rewrite({
      mayCompress: false,
      freeSpaceBytes: 1_000,
      bytesMax: 0,
      atCheckpoint,
    });
    expect(written).toBeGreaterThan(0);
    expect(written).toBeLessThanOrEqual(1_000);
    expect(store.held.dead).toBeGreaterThan(20_000);
  });

  it("leaves the files unchanged if a snapshot starts to use them meanwhile, and is retried afterwards", async () => {
    const { disk, store } = await mixed(20);
    store.forget(FLOOD);
    const holds: (() => void)[] = [];
    expect(await rewriteAll(store, () => holds.push(store.hold()))).toBe(0);
    expect(bytesOn(disk)).toBeGreaterThan(40_000);
    expect(disk.paths().filter((path) => path.endsWith(".tmp"))).toEqual([]);
    expect(store.wantsRound).toBe(false);
    for (const letGo of holds) letGo();
    expect(store.wantsRound).toBe(true);
  });

  it("does not disturb a reader that opens a segment between the renames of its two files", async () => {
    // Write more segments than the store keeps open at once.
    const { disk, store, stream } = await mixed(70, 2_600);
    store.forget(FLOOD);
    const reads: Promise<unknown>[] = [];
    const rename = disk.rename.bind(disk);
    disk.rename = async (from, to) => {
      await rename(from, to);
      if (!to.endsWith(".seg") || reads.length > 0) return;
      // Reading the later segments closes the earlier ones.
      reads.push(readAll(store, { after: 45 }));
      await new Promise(setImmediate);
      reads.push(expectWhole(store, stream));
      await new Promise(setImmediate);
    };
    await rewriteAll(store);
    expect(await Promise.all(reads)).toHaveLength(2);
  });

  it("blocks snapshots if it fails between renaming a segment and renaming its index", async () => {
    const { disk, store } = await mixed(20);
    store.forget(FLOOD);
    const rename = disk.rename.bind(disk);
    let isHalfDone = false;
    disk.rename = async (from, to) => {
      if (isHalfDone) throw Object.assign(new Error("EIO"), { code: "EIO" });
      await rename(from, to);
      isHalfDone = to.endsWith(".seg");
    };
    await expect(rewriteAll(store)).rejects.toMatchObject({ code: "disk_failed" });
    expect(() => store.hold()).toThrow("the disk failed");
  });

  it("is abandoned cleanly if the store is reopened before its checkpoint", async () => {
    const { disk, store, stream } = await mixed(20);
    store.forget(FLOOD);
    const atCheckpoint: RewritePolicy["atCheckpoint"] = async (work) => {
      const mark = await store.sync();
      await store.open(mark, topicOf);
      return work(mark);
    };
    expect(await rewriteAll(store, undefined, { atCheckpoint })).toBe(0);
    await expectWhole(store, stream, FLOOD);
    expect(disk.paths().filter((path) => path.endsWith(".tmp"))).toEqual([]);
  });

  it("does not restore segments that retention drops while it waits for its checkpoint", async () => {
    const { disk, store } = await mixed(20);
    store.forget(FLOOD);
    const atCheckpoint: RewritePolicy["atCheckpoint"] = async (work) => {
      await store.retain(policy({ bytesMax: 0 }));
      return work(await store.sync());
    };
    expect(await rewriteAll(store, undefined, { atCheckpoint })).toBe(0);
    expect(bytesOn(disk)).toBeLessThan(200);
  });

  it("keeps the order of a few messages of many topics when thousands of later messages are removed", async () => {
    const { store, stream } = await mixed(0, 100_000);
    const kept = Array.from({ length: 60 }, (_, i) => stream.message(10 + (i % 20)));
    for (let i = 0; i < 10_000; i += 1) stream.message(FLOOD, { payload: "" });
    store.append(stream.all);
    await store.sync();
    store.forget(FLOOD);
    expect(await rewriteAll(store)).toBeGreaterThan(0);
    expect((await readAll(store, { messagesMax: 7 })).messages.map(show)).toEqual(kept.map(show));
  });

  it("merges a small topic among heavy traffic into few files, and copies its bytes only a few times", async () => {
    const { disk, store, stream } = await mixed(0, 40_000);
    const payload = Buffer.alloc(39_000);
    let written = 0;
    for (let round = 0; round < 200; round += 1) {
      store.append([stream.message(AUDIT), stream.message(FLOOD, { payload })]);
      await store.retain(policy({ bytesMax: 100_000, topic: protecting(AUDIT) }));
      written += await rewriteAll(store);
    }
    await expectWhole(store, stream);
    expect(segmentsOf(disk).length).toBeLessThan(10);
    expect(written).toBeLessThan(10 * store.held.topic);
  });
});

describe("the store's byte limit", () => {
  it.each([
    ["an ordinary", false],
    ["a protected", true],
  ])(
    "evicts from %s high-volume topic, reports that, and keeps a small protected topic intact",
    async (_, isProtected) => {
      const { store, stream } = await mixed(40);
      store.append(stream.batch(OTHER));
      await rewriteAll(store);
      const early: EarlyRemoval[] = [];
      const topic = isProtected ? protecting(AUDIT, FLOOD) : protecting(AUDIT);
      await store.retain(policy({ bytesMax: 30_000, topic, onEarly: (removals) => early.push(...removals) }));
      await rewriteAll(store);
      await expectWhole(store, stream);
      await expectWhole(store, stream, OTHER);
      const { messages, gaps } = await readAll(store, { topics: { ids: [FLOOD] } });
      const lost = stream.all.filter(({ topic }) => topic.id === FLOOD).slice(0, -messages.length);
      expect(gaps).toEqual([lost.at(-1)?.position]);
      expect(early).toEqual([
        { topic: "topic/2", isProtected, messages: lost.length, bytes: lost.length * 1_000 },
      ]);
      expect(store.bytes()).toBeGreaterThan(20_000);
      expect(store.bytes()).toBeLessThan(33_000);
    },
  );

  it("evicts nothing early if removing messages past their maximum age frees enough space", async () => {
    const { store, stream } = await mixed(20);
    const topic = (id: number) => (id === FLOOD ? { ...FOREVER, ageMs: 0 } : FOREVER);
    await store.retain(
      policy({ nowMs: stream.timeMs, bytesMax: 10_000, topic, onEarly: () => expect.unreachable() }),
    );
    await expectWhole(store, stream);
  });

  it("charges a session only for its own messages, not for the whole files that contain them", async () => {
    const { store, stream } = await mixed(20);
    const holds = async () => (id: number, holders: string) =>
      id === AUDIT && holders !== "lossless" ? 0 : Number.POSITIVE_INFINITY;
    await store.retain(policy({ bytesMax: 0, heldBytesMax: 4_000, holds }));
    await rewriteAll(store);
    await expectWhole(store, stream);
    expect(store.held.sessions).toBeGreaterThan(2_000);
    expect(store.bytes()).toBeLessThan(4_000);
  });
});

it("many dropped segments are recorded as one range", async () => {
  const disk = new SimulatedDisk();
  const store = await opened(disk);
  const stream = new Stream();
  store.append(stream.batch(AUDIT));
  store.append(Array.from({ length: 1_030 }, () => stream.message(FLOOD, KILOBYTE)));
  await store.retain(policy({ bytesMax: 1_000, topic: protecting(AUDIT) }));
  expect(store.files(await store.sync()).at(-1)?.bytes).toBe(64);
  await expectWhole(await opened(disk.copy(), await store.sync()), stream);
});
