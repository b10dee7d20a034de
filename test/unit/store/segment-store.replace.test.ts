/** Tests replacing the store's messages with a snapshot while reads, writes and retention are in progress. */
import { crc32 } from "node:zlib";
import { describe, expect, it } from "vitest";
import type { SegmentStore } from "../../../src/store/segment-store.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import {
  EMPTY_MARK,
  policy,
  readAll,
  type Stream,
  show,
  topicOf,
} from "../contracts/message-store.stream.ts";
import { filled, opened } from "./store-on-disk.ts";

interface Snapshot {
  readonly stream: Stream;
  /** Stages the snapshot's files in the store. The returned function opens them. */
  stage(store: SegmentStore): Promise<() => Promise<void>>;
}

async function snapshot(): Promise<Snapshot> {
  const { disk, stream, mark } = await filled();
  const files = (await opened(disk, mark)).files(mark);
  const paths = new Map(files.map(({ name, path }) => [name, path]));
  return {
    stream,
    async stage(store) {
      await store.replace(files, async (name, offset, length) =>
        disk.file(paths.get(name)!).bytes.subarray(offset, offset + length),
      );
      return () => store.open(mark, topicOf);
    },
  };
}

/** A store with the first messages of the stream, whose segment boundaries differ from the snapshot's. */
async function behind(disk: SimulatedDisk, stream: Stream, messages: number): Promise<SegmentStore> {
  const store = await opened(disk, EMPTY_MARK, { segmentBytes: 700 });
  for (let at = 0; at < messages; at += 4) {
    store.append(stream.all.slice(at, at + 4));
    await store.sync();
  }
  return store;
}

/** The checksum of every file. */
const contents = (disk: SimulatedDisk): Map<string, number> =>
  new Map(disk.paths().map((path) => [path, crc32(disk.file(path).bytes)]));

describe("a store whose messages are replaced by a snapshot", () => {
  it("is not modified by a retention round that began before the replacement", async () => {
    const { stream, stage } = await snapshot();
    const disk = new SimulatedDisk();
    const store = await behind(disk, stream, 8);
    let restored = new Map<string, number>();
    const holds = async (): Promise<() => number> => {
      store.append(stream.all.slice(8, 16));
      const open = await stage(store);
      await open();
      restored = contents(disk);
      return () => Number.POSITIVE_INFINITY;
    };
    expect((await store.retain(policy({ bytesMax: 0, holds }))).lostMessages).toBe(0);
    expect(contents(disk)).toEqual(restored);
    expect((await readAll(store)).messages.map(show)).toEqual(stream.all.map(show));
  });

  it("writes none of the old messages once it starts to reopen", async () => {
    const { stream, stage } = await snapshot();
    const store = await behind(new SimulatedDisk(), stream, 8);
    const open = await stage(store);
    store.append(stream.all.slice(8, 16));
    const opening = open();
    await expect(store.sync()).rejects.toMatchObject({ code: "not_ready" });
    expect((await store.retain(policy({ bytesMax: 0 }))).lostMessages).toBe(0);
    await opening;
    expect((await readAll(store)).messages.map(show)).toEqual(stream.all.map(show));
  });

  it("returns every message to reads that run while it reopens", async () => {
    const { stream, stage } = await snapshot();
    const store = await behind(new SimulatedDisk(), stream, 100);
    const open = await stage(store);
    let isOpening = true;
    const opening = open().finally(() => {
      isOpening = false;
    });
    const reads: ReturnType<typeof readAll>[] = [];
    for (let turn = 0; isOpening; turn += 1) {
      if (turn % 10 === 0) reads.push(readAll(store, { messagesMax: 30 }));
      await Promise.resolve();
    }
    await opening;
    expect(reads.length).toBeGreaterThan(10);
    const expected = stream.all.slice(0, 100).map(show);
    for (const { messages, gaps } of await Promise.all(reads)) {
      expect(messages.map(show)).toEqual(expected);
      expect(gaps).toEqual([]);
    }
  });
});
