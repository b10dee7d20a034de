/** Tests reopening the segment store: what it recovers, and how it reports damage. */
import { crc32 } from "node:zlib";
import { describe, expect, it } from "vitest";
import type { StoreMark } from "../../../src/store/message-store.ts";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import type { SimulatedDisk } from "../../support/simulated-disk.ts";
import { EMPTY_MARK, policy, readAll, show, topicOf } from "../contracts/message-store.stream.ts";
import { filled, keepOnly, opened, path, segmentsOf } from "./store-on-disk.ts";

describe("a restart", () => {
  it("from any earlier checkpoint has exactly the messages up to that checkpoint", async () => {
    const { disk, stream, marks } = await filled();
    for (const mark of [EMPTY_MARK, ...marks]) {
      const again = disk.copy();
      const store = await opened(again, mark);
      const expected = stream.all.slice(0, mark.position).map(show);
      expect((await readAll(store)).messages.map(show)).toEqual(expected);
      expect(segmentsOf(again).every((number) => number <= mark.segment)).toBe(true);
      store.append(stream.from(mark.position));
      expect((await readAll(store)).messages).toHaveLength(stream.all.length);
      const end = await store.sync();
      const third = await opened(again.copy(), end);
      expect((await readAll(third, { topics: { ids: [2, 5] } })).messages.map(show)).toEqual(
        stream.all.filter(({ topic }) => topic.id === 2 || topic.id === 5).map(show),
      );
    }
  });

  it("rebuilds an index that is missing, truncated, damaged or from another segment", async () => {
    const { disk, stream, mark } = await filled();
    const index = disk.file(path(2, "idx"));
    const damages: ((again: SimulatedDisk) => Promise<void> | void)[] = [
      (again) => again.unlink(path(2, "idx")),
      (again) => keepOnly(again, path(2, "idx"), 70),
      (again) => keepOnly(again, path(2, "idx"), 0),
      (again) => void again.file(path(2, "idx")).bytes.writeUInt32LE(99, 60),
      (again) => again.rename(path(1, "idx"), path(2, "idx")),
      (again) => void again.file(path(2, "idx")).bytes.writeUInt32LE(7, index.bytes.length - 36),
    ];
    for (const damage of damages) {
      const again = disk.copy();
      await damage(again);
      const store = await opened(again, mark);
      expect((await readAll(store, { topics: { ids: [1, 3] } })).messages).toHaveLength(
        stream.all.filter(({ topic }) => topic.id === 1 || topic.id === 3).length,
      );
      expect(again.file(path(2, "idx")).bytes.equals(index.bytes)).toBe(true);
    }
  });

  it("without any index file recovers from the segments alone", async () => {
    const { disk, stream, mark } = await filled();
    const again = disk.copy();
    for (const name of again.paths()) if (name.endsWith(".idx")) await again.unlink(name);
    const store = await opened(again, mark);
    expect((await readAll(store)).messages.map(show)).toEqual(stream.all.map(show));
    expect(store.stats(4).messages).toBe(6);
  });

  it("removes the temporary files of an interrupted write", async () => {
    const { disk, mark } = await filled();
    const again = disk.copy();
    await (await again.open("/d/messages/000000000009.idx.tmp", "create")).write([Buffer.from("half")], 0);
    await opened(again, mark);
    expect(again.paths().filter((name) => name.endsWith(".tmp"))).toEqual([]);
  });
});

describe("damage", () => {
  type Damage = (disk: SimulatedDisk, mark: StoreMark) => void | Promise<void>;
  const flip =
    (number: number, at: number): Damage =>
    (disk) => {
      const { bytes } = disk.file(path(number, "seg"));
      bytes[at] = (bytes[at] ?? 0) ^ 0x10;
    };

  it.each<[string, string, RegExp, Damage]>([
    [
      "a sealed segment is missing",
      "store_corrupt",
      /000002\.seg: the segment is missing/,
      (disk) => disk.unlink(path(2, "seg")),
    ],
    [
      "the mark's segment is missing",
      "store_corrupt",
      /\.seg: the segment is missing/,
      (disk, mark) => disk.unlink(path(mark.segment, "seg")),
    ],
    [
      "a sealed segment is cut short",
      "store_corrupt",
      /000002\.seg/,
      (disk) => keepOnly(disk, path(2, "seg"), 500),
    ],
    [
      "a sealed segment is cut between two writes",
      "store_corrupt",
      /000003\.seg: it does not start where/,
      (disk) => {
        const file = disk.file(path(2, "seg"));
        file.bytes = file.bytes.subarray(0, file.bytes.lastIndexOf("JGRP"));
      },
    ],
    [
      "the mark's segment is cut short",
      "store_corrupt",
      /were made durable/,
      (disk, mark) => keepOnly(disk, path(mark.segment, "seg"), mark.bytes - 1),
    ],
    [
      "a bit of the mark's segment is flipped",
      "store_corrupt",
      /has a wrong checksum/,
      (disk, mark) => flip(mark.segment, mark.bytes - 3)(disk, mark),
    ],
    ["a segment's header is flipped", "store_corrupt", /header has a wrong checksum/, flip(1, 20)],
    ["a segment's format is flipped", "store_corrupt", /header has a wrong checksum/, flip(1, 8)],
    ["a file is not a segment", "store_corrupt", /not a message segment/, flip(1, 0)],
    [
      "a segment has a newer format",
      "store_version",
      /newer version/,
      (disk) => {
        const { bytes } = disk.file(path(1, "seg"));
        bytes.writeUInt32LE(3, 8);
        bytes.writeUInt32LE(crc32(bytes.subarray(8, 40)), 4);
      },
    ],
  ])("keeps the store from opening when %s (%s)", async (_, code, text, damage) => {
    const { disk, mark } = await filled();
    await damage(disk, mark);
    const store = new SegmentStore({ dir: "/d", disk, segmentBytes: 1_000 });
    await expect(store.open(mark, topicOf)).rejects.toMatchObject({
      code,
      message: expect.stringMatching(text),
    });
  });

  it("to a block fails reads of its topic and of all topics, but not reads of another topic", async () => {
    const { disk, stream, mark } = await filled();
    const segment = disk.file(path(2, "seg"));
    const victim = stream.all.find(({ payload }) => segment.bytes.includes(Buffer.from(payload)))!;
    flip(2, segment.bytes.indexOf(Buffer.from(victim.payload)))(disk, mark);
    const store = await opened(disk, mark);
    const corrupt = {
      code: "store_corrupt",
      message: expect.stringMatching(/000002\.seg: the block at byte \d+/),
    };
    await expect(readAll(store, { topics: { ids: [victim.topic.id] } })).rejects.toMatchObject(corrupt);
    await expect(readAll(store)).rejects.toMatchObject(corrupt);
    const other = victim.topic.id === 1 ? 2 : 1;
    expect((await readAll(store, { topics: { ids: [other] } })).messages).toHaveLength(
      stream.all.filter(({ topic }) => topic.id === other).length,
    );
  });

  it("to an index that is in use fails the next read with store_corrupt", async () => {
    const { disk, mark } = await filled();
    const index = disk.file(path(2, "idx"));
    const store = await opened(disk, mark);
    index.bytes.writeUInt32LE(7, index.bytes.length - 36);
    await expect(readAll(store, { topics: { ids: [1, 2, 3, 4, 5] } })).rejects.toMatchObject({
      code: "store_corrupt",
      message: expect.stringContaining("000002.idx"),
    });
  });

  it("to the file that records removals keeps the store from opening, because removed and lost segments would look alike", async () => {
    const { disk, mark } = await filled();
    const store = await opened(disk, mark);
    await store.retain(policy({ bytesMax: 2_000 }));
    await store.close();
    const trims = disk.paths().find((name) => name.endsWith(".trims"))!;
    disk.file(trims).bytes[30]! ^= 1;
    await expect(opened(disk, mark)).rejects.toMatchObject({ code: "store_corrupt" });
  });
});
