/** Runs the message store contract in memory and on segments, including segments that hold only a few messages. */
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach } from "vitest";
import type { MemberStore } from "../../../src/store/member-store.ts";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { type MemoryMessageImage, MemoryMessageStore } from "../../support/memory-store.ts";
import { describeMessageStore, type MessageStoreUnderTest } from "./message-store.contract.ts";
import { describeHolds } from "./message-store.holds.contract.ts";

const cleanups: (() => Promise<unknown>)[] = [];

afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

const closing = <Store extends MemberStore>(store: Store): Store => {
  cleanups.push(() => store.close());
  return store;
};

const onDisk =
  (options: { segmentBytes?: number; recentBytesMax?: number }) =>
  async (): Promise<MessageStoreUnderTest> => {
    const dir = await mkdtemp(join(tmpdir(), "jangada-messages-"));
    cleanups.push(() => rm(dir, { recursive: true, force: true }));
    return {
      create: () => closing(new SegmentStore({ dir, ...options })),
      source: async (path, bytes) => (await readFile(path)).subarray(0, bytes),
    };
  };

const inMemory = async (): Promise<MessageStoreUnderTest> => {
  const image: MemoryMessageImage = { messages: [], floors: new Map(), syncedThrough: 0 };
  return {
    create: () => new MemoryMessageStore(image),
    source: async (path) => MemoryMessageStore.source(path),
  };
};

for (const [name, start] of [
  ["the in-memory store", inMemory],
  ["segments", onDisk({})],
  ["segments without a cache", onDisk({ recentBytesMax: 0 })],
  ["tiny segments", onDisk({ segmentBytes: 400, recentBytesMax: 0 })],
] as const) {
  describeMessageStore(name, start);
  describeHolds(name, start);
}
