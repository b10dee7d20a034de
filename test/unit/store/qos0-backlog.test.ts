/** Tests that the store neither keeps nor reads QoS 0 messages for an offline session, which will never receive them. */
import { createCipheriv } from "node:crypto";
import { describe, expect, it } from "vitest";
import { type Disk, readWhole } from "../../../common/disk.ts";
import type { MessageStore } from "../../../src/store/message-store.ts";
import { decodeTrims } from "../../../src/store/messages/format/trims.ts";
import type { RetentionPolicy } from "../../../src/store/retention-store.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import { EMPTY_MARK, policy, readAll, rewriteAll, Stream, show } from "../contracts/message-store.stream.ts";
import { opened } from "./store-on-disk.ts";

const EVENTS = 1;
const PICTURES = 2;
const SMALL_FILES = { segmentBytes: 200_000 };

/** Seeded bytes that do not compress. */
function picture(bytes: number): Buffer {
  return createCipheriv("aes-128-ctr", Buffer.alloc(16), Buffer.alloc(16)).update(Buffer.alloc(bytes));
}

/** Returns a retention policy that keeps QoS 1 and 2 messages for a session, and all above `consumerAbove` for a consumer. */
function limits(consumerAbove = Number.POSITIVE_INFINITY, heldBytesMax = 300_000): RetentionPolicy {
  return policy({
    bytesMax: 0,
    heldBytesMax,
    holds: async () => (_, holders) =>
      ({ sessions: 0, consumers: consumerAbove, lossless: Number.POSITIVE_INFINITY })[holders],
  });
}

/** Builds a camera's messages: twenty QoS 1 events with two QoS 0 pictures after each, and then forty more pictures. */
function camera(pictureTopic: number): Stream {
  const stream = new Stream();
  for (let i = 0; i < 80; i += 1) {
    if (i < 40 && i % 2 === 0) stream.message(EVENTS);
    stream.message(pictureTopic, { qos: 0, payload: picture(30_000) });
  }
  return stream;
}

async function expectEvents(store: MessageStore, stream: Stream): Promise<void> {
  const { messages } = await readAll(store);
  const [found, sent] = [messages, stream.all].map((all) => all.filter(({ qos }) => qos > 0).map(show));
  expect(found).toEqual(sent);
  expect(store.stats(EVENTS).messages + store.stats(PICTURES).messages).toBe(messages.length);
}

describe.each([
  ["another topic", PICTURES],
  ["the same topic", EVENTS],
])("QoS 0 pictures in %s", (_, pictureTopic) => {
  it.each([false, true])(
    "do not cause the eviction of a session's QoS 1 messages, and their space is freed (after a restart: %s)",
    async (restarts) => {
      const disk = new SimulatedDisk();
      const stream = camera(pictureTopic);
      let store = await opened(disk, EMPTY_MARK, SMALL_FILES);
      store.append(stream.all);
      if (restarts) {
        const mark = await store.sync();
        await store.close();
        store = await opened(disk, mark, SMALL_FILES);
      }
      for (let round = 0; round < 2; round += 1) {
        expect((await store.retain(limits())).lostMessages).toBe(0);
        await rewriteAll(store);
        await expectEvents(store, stream);
        expect(store.bytes()).toBeLessThan(10_000);
      }
      expect((await readAll(store, { isBacklog: true })).gaps).toEqual([]);
      expect(disk.paths().filter((path) => path.endsWith(".tmp"))).toEqual([]);
      const mark = await store.sync();
      store = await opened(disk.copy(), mark, SMALL_FILES);
      await expectEvents(store, stream);
      expect((await readAll(store)).gaps).toEqual([100]);
      expect((await readAll(store, { isBacklog: true })).gaps).toEqual([]);
    },
  );

  it("are kept as far back as a consumer needs them", async () => {
    const store = await opened(new SimulatedDisk(), EMPTY_MARK, SMALL_FILES);
    const stream = camera(pictureTopic);
    store.append(stream.all);
    expect((await store.retain(limits(95))).lostMessages).toBe(0);
    await rewriteAll(store);
    await expectEvents(store, stream);
    const { messages, gaps } = await readAll(store, { after: 95 });
    expect([messages.length, gaps]).toEqual([5, []]);
  });

  it("do not stop QoS 1 messages from being evicted beyond the limit on bytes kept for sessions", async () => {
    const store = await opened(new SimulatedDisk(), EMPTY_MARK, SMALL_FILES);
    store.append(camera(pictureTopic).all);
    expect((await store.retain(limits(undefined, 0))).lostMessages).toBeGreaterThanOrEqual(20);
    expect((await readAll(store, { isBacklog: true })).gaps).not.toEqual([]);
  });
});

it("reading a session's backlog reports a gap for a lost QoS 1 message but not for QoS 0 ones, also after a restart", async () => {
  const disk = new SimulatedDisk();
  const store = await opened(disk, EMPTY_MARK, SMALL_FILES);
  const stream = new Stream();
  for (const [qos, gaps] of [
    [0, []],
    [1, [2]],
    [0, [2]],
  ] as const) {
    store.append([stream.message(PICTURES, { qos, payload: picture(30_000) })]);
    await store.retain(limits(undefined, 0));
    const mark = await store.sync();
    const restarted = await opened(disk.copy(), mark, SMALL_FILES);
    expect((await readAll(restarted, { isBacklog: true })).gaps).toEqual(gaps);
  }
});

/** Counts the bytes that are read from the files which are opened from now on. */
function countReads(disk: Disk): { bytes: number } {
  const count = { bytes: 0 };
  const open = disk.open.bind(disk);
  disk.open = async (...how) => {
    const file = await open(...how);
    const read = file.read.bind(file);
    file.read = async (...where) => {
      const bytes = await read(...where);
      count.bytes += bytes;
      return bytes;
    };
    return file;
  };
  return count;
}

it.each([
  ["one camera", 1, { ids: [1, 2] }],
  ["many cameras", 20, { ids: Array.from({ length: 40 }, (_, i) => i + 1) }],
  ["a wide filter", 20, { accepts: () => true }],
])("reading a session's backlog for %s loads no QoS 0 message from disk", async (_, cameras, topics) => {
  const disk = new SimulatedDisk();
  const reads = countReads(disk);
  const store = await opened(disk, EMPTY_MARK, { segmentBytes: 20_000_000 });
  const stream = new Stream();
  const payload = picture(150_000);
  for (let i = 0; i < 40; i += 1) {
    stream.message(EVENTS + 2 * (i % cameras));
    stream.message(PICTURES + 2 * (i % cameras), { qos: 0, payload });
  }
  store.append(stream.all);
  await store.sync();
  // Add a QoS 1 message to the pictures' own topic, after the pictures.
  store.append([stream.message(PICTURES)]);
  await store.sync();
  const { messages } = await readAll(store, {
    topics,
    isBacklog: true,
    messagesMax: 2_000,
    bytesMax: 256_000,
  });
  expect(messages.map(({ position }) => position)).toEqual(
    stream.all.filter(({ qos }) => qos > 0).map(({ position }) => position),
  );
  expect(reads.bytes).toBeLessThan(payload.length);
});

it("the file that records removed messages says that they had QoS 0", async () => {
  const disk = new SimulatedDisk();
  const store = await opened(disk, EMPTY_MARK, SMALL_FILES);
  store.append([new Stream().message(PICTURES, { qos: 0, payload: picture(30_000) })]);
  await store.retain(limits(undefined, 0));
  const path = disk.paths().find((path) => path.endsWith(".trims"))!;
  expect(decodeTrims(await readWhole(disk, path), path).backlogFloors).toEqual([[PICTURES, 0]]);
});
