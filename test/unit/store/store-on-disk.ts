/** Helpers that open an empty or filled segment store on an in-memory disk. */
import { afterEach, expect } from "vitest";
import type { StoreMark } from "../../../src/store/message-store.ts";
import type { SegmentStoreOptions } from "../../../src/store/segment-parts.ts";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import { EMPTY_MARK, Stream, topicOf } from "../contracts/message-store.stream.ts";

const open: SegmentStore[] = [];

export async function opened(
  disk: SimulatedDisk,
  mark: StoreMark = EMPTY_MARK,
  options: Partial<SegmentStoreOptions> & {
    resolve?: (id: number) => ReturnType<typeof topicOf> | undefined;
  } = {},
): Promise<SegmentStore> {
  const { resolve = topicOf, ...rest } = options;
  const store = new SegmentStore({ dir: "/d", disk, segmentBytes: 1_000, recentBytesMax: 0, ...rest });
  await store.open(mark, resolve);
  open.push(store);
  return store;
}

afterEach(async () => {
  for (const store of open.splice(0)) await store.close();
});

export const path = (number: number, kind: string): string =>
  `/d/messages/${String(number).padStart(12, "0")}.${kind}`;
export const keepOnly = (disk: SimulatedDisk, name: string, bytes: number): void => {
  const file = disk.file(name);
  file.bytes = file.bytes.subarray(0, bytes);
};
export const segmentsOf = (disk: SimulatedDisk): number[] =>
  disk
    .paths()
    .filter((name) => name.endsWith(".seg"))
    .map((name) => Number(name.slice("/d/messages/".length, -4)));

/** Returns a store with several full segments and one that is still being written, with everything synced. */
export async function filled(): Promise<{
  disk: SimulatedDisk;
  stream: Stream;
  mark: StoreMark;
  marks: StoreMark[];
}> {
  const disk = new SimulatedDisk();
  const store = await opened(disk);
  const stream = new Stream();
  const marks: StoreMark[] = [];
  for (let i = 0; i < 30; i += 1) {
    store.append(stream.batch(1, 2, 3, 1 + (i % 5)));
    marks.push(await store.sync());
  }
  await store.close();
  const mark = marks.at(-1)!;
  expect(mark.segment).toBeGreaterThan(4);
  return { disk, stream, mark, marks };
}
