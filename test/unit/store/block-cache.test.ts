/** Tests that a large block is read from disk once when a reader takes it in parts. */
import { expect, test } from "vitest";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import { EMPTY_MARK, query, Stream, show } from "../contracts/message-store.stream.ts";
import { opened } from "./store-on-disk.ts";

const BLOCK_MESSAGES = 200;

/** Returns a store with `count` blocks of one topic, each of about 20 KB. */
async function withBlocks(count: number, segmentBytes: number) {
  const disk = new SimulatedDisk();
  const store = await opened(disk, EMPTY_MARK, { segmentBytes });
  const stream = new Stream();
  for (let block = 0; block < count; block += 1) {
    const payloads = Array.from({ length: BLOCK_MESSAGES }, (_, at) => `${block}/${at}`.padEnd(100));
    store.append(payloads.map((payload) => stream.message(1, { payload })));
    await store.sync();
  }
  const read = async (after: number, count: number): Promise<string[]> => {
    const asked = query({ topics: { ids: [1] }, after, through: after + count, messagesMax: count });
    return (await store.read(asked)).messages.map(show);
  };
  return { disk, stream, read };
}

test("a block that is read 20 messages at a time costs one disk read", async () => {
  const { disk, stream, read } = await withBlocks(3, 1_000_000);
  const before = disk.calls;
  const shown: string[] = [];
  while (shown.length < stream.all.length) shown.push(...(await read(shown.length, 20)));
  expect(shown).toEqual(stream.all.map(show));
  expect(disk.calls - before).toBe(3);
});

test("a block that is read whole is not kept", async () => {
  const { disk, read } = await withBlocks(1, 1_000_000);
  const before = disk.calls;
  expect(await read(0, BLOCK_MESSAGES)).toEqual(await read(0, BLOCK_MESSAGES));
  expect(disk.calls - before).toBe(2);
});

test("blocks at the same offset of different segments are not confused", async () => {
  const { stream, read } = await withBlocks(3, 1_000);
  for (const after of [0, 200, 400, 10, 210, 410, 195])
    expect(await read(after, 10)).toEqual(stream.all.slice(after, after + 10).map(show));
});
