/** Tests that the message store keeps each message's publisher in every format, and erases it with the message. */
import { describe, expect, it } from "vitest";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { clientPublisher } from "../../../src/state-machine/publisher.ts";
import { decodeGroupHeader, GROUP_HEADER_BYTES, scratch } from "../../../src/store/messages/format/block.ts";
import { MESSAGE_PIECE, openPiece } from "../../../src/store/messages/format/piece.ts";
import { SEGMENT_HEADER_BYTES } from "../../../src/store/messages/format/segment-format.ts";
import { RecentMessages } from "../../../src/store/messages/memory/recent-messages.ts";
import { FOREVER, PUBLISHERS, policy, readAll, Stream, show } from "../contracts/message-store.stream.ts";
import { PackedStore } from "./packed-store.ts";

/** Twelve topics, whose publishers change with each message, in runs, or never. */
function mixed(): readonly StoredMessage[] {
  const stream = new Stream();
  for (let at = 0; at < 600; at += 1) {
    const id = 1 + (at % 12);
    const turn = id % 3 === 0 ? id : Math.floor(at / (id % 3 === 1 ? 12 : 84));
    stream.message(id, {
      publisher: PUBLISHERS[turn % PUBLISHERS.length]!,
      qos: ([0, 1, 2] as const)[(at % 5) % 3]!,
    });
  }
  return stream.all;
}

/** Returns the decompressed content of every piece of messages. */
function piecesOf(home: PackedStore): Buffer[] {
  const parts: Buffer[] = [];
  for (const path of home.packed()) {
    const from = scratch(Buffer.from(home.disk.content(path)));
    for (let group = SEGMENT_HEADER_BYTES; group < from.bytes.length;) {
      const end = group + decodeGroupHeader(from, group)!.bytes;
      for (let at = group + GROUP_HEADER_BYTES; at < end; at += from.view.getUint32(at, true))
        if (from.view.getUint32(at + 8, true) === MESSAGE_PIECE) parts.push(openPiece(from, at).content);
      group = end;
    }
  }
  return parts;
}

function everythingOnDisk(home: PackedStore): string {
  const files = home.disk.paths().map((path) => home.disk.content(path));
  return Buffer.concat([...files, ...piecesOf(home)]).toString("latin1");
}

describe("messages with every kind of publisher", () => {
  const messages = mixed();

  it("are read from memory unchanged", async () => {
    const home = await PackedStore.filled(messages, { recentBytesMax: 1e9 });
    await home.expectToHave(messages);
  });

  it("are read from uncompressed segments after a restart", async () => {
    const home = await (await PackedStore.filled(messages)).start();
    await home.expectToHave(messages);
  });

  it.each(["with", "without"])("are read from compressed segments %s their indexes", async (index) => {
    const home = await (await PackedStore.filled(messages)).pack();
    expect(home.packed()).not.toEqual([]);
    if (index === "without")
      for (const name of home.packed()) await home.disk.unlink(name.replace(".seg", ".idx"));
    await (await home.start()).expectToHave(messages);
  });

  it("are read from the middle of a run", async () => {
    const home = await (await PackedStore.filled(messages)).pack();
    const read = await readAll(home.store, { topics: { ids: [2, 3, 5] }, after: 130, messagesMax: 2 });
    const expected = messages.filter(({ topic, position }) => [2, 3, 5].includes(topic.id) && position > 130);
    expect(read.messages.map(show)).toEqual(expected.map(show));
  });

  it.each([
    ["an uncompressed", "a compressed"],
    ["a compressed", "an uncompressed"],
  ])("are restored in %s segment from a peer's copy in %s one", async (own) => {
    const [home, peer] = [await PackedStore.filled(messages), await PackedStore.filled(messages)];
    await (own === "a compressed" ? home : peer).pack();
    const path = home.disk
      .paths()
      .sort()
      .find((name) => name.endsWith(".seg"))!;
    const damaged = Buffer.from(home.disk.content(path));
    damaged.fill(0xff, damaged.length >> 1, (damaged.length >> 1) + 8);
    home.disk.replace(path, damaged);
    await home.start();
    expect(await home.repair([peer.source])).toEqual(["repaired"]);
    await home.expectToHave(messages);
  });
});

it.each(["uncompressed", "compressed"])(
  "deleting a topic erases its publisher from %s segments, and keeps those of its neighbours",
  async (format) => {
    const stream = new Stream();
    for (let at = 0; at < 600; at += 1) {
      const id = 1 + (at % 6);
      stream.message(id, { publisher: clientPublisher(`user-of-${id}`, `client-of-${id}`) });
    }
    const home = await PackedStore.filled(stream.all);
    if (format === "compressed") await home.pack();
    expect(everythingOnDisk(home)).toContain("user-of-3");

    home.deleted.add(3);
    home.store.forget(3);
    await home.store.retain(policy({ nowMs: stream.timeMs, topic: (id) => (id === 3 ? null : FOREVER) }));
    await home.pack();
    expect(everythingOnDisk(home)).not.toMatch(/(user|client)-of-3/);
    await home.expectToHave(stream.all.filter(({ topic }) => topic.id !== 3));
  },
);

it("compression stores a publisher once for a run of its messages", async () => {
  const stream = new Stream();
  for (let at = 0; at < 600; at += 1)
    stream.message(1 + (at % 2), { publisher: clientPublisher(`user-${at % 2}`, "") });
  const home = await (await PackedStore.filled(stream.all)).pack();
  const pieces = piecesOf(home).map((piece) => piece.toString("latin1").match(/user-1/g)?.length ?? 0);
  expect(Math.max(...pieces)).toBe(1);
});

it("long publishers count against the memory limit of recent messages", () => {
  const keptOf = (publisher: StoredMessage["publisher"]): number => {
    const [stream, recent] = [new Stream(), new RecentMessages(10_000, 0)];
    recent.append(Array.from({ length: 100 }, () => stream.message(1, { payload: "", publisher })));
    recent.evict(100);
    return recent.lastPosition - recent.firstPosition + 1;
  };
  expect(keptOf(clientPublisher("u".repeat(250), "c".repeat(250)))).toBeLessThan(20);
  expect(keptOf(null)).toBeGreaterThan(40);
});
