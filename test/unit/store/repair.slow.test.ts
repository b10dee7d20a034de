/** Tests how a message store repairs a damaged file from another member's store, whose files may be split differently. */
import { describe, expect, it, onTestFinished } from "vitest";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import type { StoreMark } from "../../../src/store/message-store.ts";
import { type BlockSource, type Shortfall, UNKNOWN_TOPIC } from "../../../src/store/repairs.ts";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { sample } from "../../support/effort.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import {
  EMPTY_MARK,
  PUBLISHERS,
  policy,
  query,
  readAll,
  rewriteAll,
  Stream,
  show,
  topicOf,
} from "../contracts/message-store.stream.ts";
import { keepOnly, path } from "./store-on-disk.ts";

const TOPICS = [1, 2, 3, 4];
/** The only message of topic 4, in the newest file. */
const LONE = 57;

function newStream(): Stream {
  const stream = new Stream();
  for (let at = 1; at <= 60; at += 1)
    stream.message(at === LONE ? 4 : 1 + (at % 3), {
      payload: `<${at}>`,
      contentType: "a/b",
      sessionNumber: at % 2,
      // The first twelve have no publisher, because some tests depend on how they are divided into blocks.
      publisher: at > 12 ? PUBLISHERS[at % 4]! : null,
    });
  return stream;
}
const ALL = newStream().all;

class Member {
  disk = new SimulatedDisk();
  mark: StoreMark = EMPTY_MARK;
  store!: SegmentStore;
  readonly source: BlockSource = (asked) => this.repairs.blocks(asked);

  /** Creates a member that has all messages, written and synced in batches of `together`. */
  static async filled(together: number): Promise<Member> {
    const member = await new Member().start();
    for (let at = 0; at < ALL.length; at += together) {
      member.store.append(ALL.slice(at, at + together));
      member.mark = await member.store.sync();
    }
    return member;
  }

  get repairs() {
    return this.store.repairs!;
  }

  async start(disk = this.disk.copy()): Promise<this> {
    const store = new SegmentStore({ dir: "/d", disk, segmentBytes: 1_400, recentBytesMax: 0 });
    store.tolerateDamage({ onSuspect: () => undefined, repaired: async () => undefined });
    await store.open(this.mark, (id) => (TOPICS.includes(id) ? topicOf(id) : undefined));
    onTestFinished(() => store.close());
    return Object.assign(this, { disk, store });
  }

  twin(): Promise<Member> {
    return Object.assign(new Member(), { mark: this.mark }).start(this.disk.copy());
  }

  flip(position: number): void {
    const files = this.disk
      .paths()
      .filter((name) => name.endsWith(".seg"))
      .map((name) => this.disk.content(name));
    const bytes = files.find((file) => file.includes(`<${position}>`))!;
    bytes[bytes.indexOf(`<${position}>`)]! ^= 1;
  }

  async find() {
    await this.repairs.scrub(async () => undefined);
    await this.repairs.examine();
    return this.repairs.damaged;
  }

  async repair(sources: BlockSource[], givesUp: Shortfall[] = [], freeSpaceBytes = 1e9): Promise<string[]> {
    const kinds: string[] = [];
    for (const { name } of await this.find()) {
      const { kind } = await this.repairs.repair(name, {
        sources,
        givesUp,
        freeSpaceBytes,
        atCheckpoint: async (work) => {
          this.mark = await this.store.sync();
          return work(this.mark);
        },
      });
      kinds.push(kind);
    }
    return kinds;
  }

  async expectToHave(messages: readonly StoredMessage[]): Promise<void> {
    expect((await readAll(this.store)).messages.map(show)).toEqual(messages.map(show));
    for (const id of TOPICS) {
      const own = messages.filter(({ topic }) => topic.id === id);
      expect((await readAll(this.store, { topics: { ids: [id] } })).messages.map(show)).toEqual(
        own.map(show),
      );
      expect(this.store.stats(id).messages).toBe(own.length);
    }
    for (const file of this.store.files(this.mark)) await this.store.check({ ...file, from: 0 });
    expect(await this.find()).toEqual([]);
    expect(this.repairs.isIntact).toBe(true);
  }
}

const silent: BlockSource = () => Promise.reject(new Error("this release knows no such call"));
const without = (...positions: number[]) => ALL.filter(({ position }) => !positions.includes(position));

describe.each(["while it runs", "at a start"])("file damage that a store finds %s", (when) => {
  const noticed = async (member: Member) => (when === "at a start" ? member.start() : member);

  it("is repaired wherever a bit is flipped or a file is truncated", async () => {
    const [sound, peer] = [await Member.filled(6), await Member.filled(7)];
    expect(sound.mark.segment).toBeGreaterThan(2);
    for (const name of [path(1, "seg"), path(1, "idx"), path(sound.mark.segment, "seg")]) {
      const { length } = sound.disk.content(name);
      for (let at = 0; at < length; at += sample(71, 1)) {
        for (const isCut of [false, true]) {
          const member = await sound.twin();
          if (isCut) keepOnly(member.disk, name, at);
          else member.disk.content(name)[at]! ^= 1 << (at % 8);
          await (await noticed(member)).repair([silent, peer.source]);
          await member.expectToHave(ALL);
        }
      }
    }
  });

  it.each([["1.seg"], ["1.idx"], ["2.seg 2.idx"], ["1.seg 2.seg"], ["3.seg"]])(
    "is repaired with %s missing",
    async (names) => {
      const [member, peer] = [await Member.filled(6), await Member.filled(7)];
      for (const name of names.split(" ")) await member.disk.unlink(path(Number(name[0]), name.slice(2)));
      await (await noticed(member)).repair([peer.source]);
      await member.expectToHave(ALL);
      await (await member.start()).expectToHave(ALL);
    },
  );

  it("is repaired with sectors that cannot be read", async () => {
    const [member, peer] = [await Member.filled(6), await Member.filled(7)];
    const { disk } = member;
    const [open, bad] = [disk.open.bind(disk), disk.file(path(1, "seg"))];
    disk.open = async (name, mode) => {
      const file = await open(name, mode);
      const read = () => Promise.reject(Object.assign(new Error("EIO"), { code: "EIO" }));
      return disk.file(name) === bad ? { ...file, read } : file;
    };
    if (when === "at a start") await member.start(disk);
    expect(await member.repair([peer.source])).toEqual(["repaired"]);
    await member.expectToHave(ALL);
  });

  it("is repaired by a peer whose own copies of neighbouring messages are damaged", async () => {
    const [one, other] = [await Member.filled(6), await Member.filled(6)];
    for (const position of [2, 56]) {
      one.flip(position);
      other.flip(position + 1);
    }
    await Promise.all([noticed(one), noticed(other)]);
    expect(await one.repair([other.source])).toEqual(["repaired", "repaired"]);
    await other.repair([one.source]);
    for (const member of [one, other]) await member.expectToHave(ALL);
  });

  it("fails the reads that reach it, and is not dropped by retention or a rewrite", async () => {
    const [member, peer] = [await Member.filled(6), await Member.filled(7)];
    member.flip(LONE);
    const topics = { ids: [4] };
    for (let starts = 0; starts < 2; starts += 1) {
      const { store } = await noticed(member);
      expect(store.readRecent(query({ topics }))).toBeNull();
      await expect(readAll(store, { topics })).rejects.toMatchObject({ code: "not_ready" });
      const past = store.startOfHistory({ topics, through: 60, last: 1, sinceMs: 0, nowMs: 0 });
      await expect(past).rejects.toMatchObject({ code: "not_ready" });
      expect(await member.repair([silent])).toEqual(["unanswered"]);
      await store.retain(
        policy({ nowMs: 2e12, topic: (id) => ({ ageMs: id === 4 ? 1e13 : 0, bytes: 1e9 }) }),
      );
      await rewriteAll(store);
      member.mark = await store.sync();
    }
    const later = newStream().message(4);
    member.store.append([later]);
    await member.repair([peer.source]);
    await member.expectToHave([ALL[LONE - 1]!, later]);
  });

  it.each([2, LONE])("survives a power cut at each step of the repair of message %i", async (position) => {
    const [damaged, peer] = [await Member.filled(6), await Member.filled(7)];
    for (let [call, isCut] = [1, true]; isCut; call += sample(3, 1)) {
      const member = await damaged.twin();
      member.flip(position);
      for (const name of member.disk.paths()) member.disk.replace(name, member.disk.content(name));
      await noticed(member);
      member.disk.fault = { call: member.disk.calls + call, kind: "freeze" };
      await member.repair([peer.source]).catch(() => undefined);
      isCut = member.disk.calls >= member.disk.fault.call;
      await member.start(member.disk.afterPowerLoss());
      await member.repair([peer.source]);
      await member.expectToHave(ALL);
    }
  });
});

it("without a verified copy, a repair leaves the file unchanged and reports why", async () => {
  const [member, same, peer] = [await Member.filled(6), await Member.filled(6), await Member.filled(7)];
  member.flip(8);
  same.flip(8);
  const before = Buffer.from(member.disk.content(path(1, "seg")));
  const garbling: BlockSource = async (asked) => {
    const page = await peer.source(asked);
    return { ...page, bytes: page.bytes.map((byte, at) => (at === 60 ? byte ^ 1 : byte)) };
  };
  expect(await member.repair([], ["removed"])).toEqual(["damaged"]);
  expect(await member.repair([same.source], ["removed"])).toEqual(["damaged"]);
  expect(await member.repair([same.source, silent], ["removed", "damaged"])).toEqual(["unanswered"]);
  expect(await member.repair([garbling], ["removed"])).toEqual(["unanswered"]);
  expect(await member.repair([(await new Member().start()).source], ["removed"])).toEqual(["unanswered"]);
  expect(await member.repair([peer.source], [], 100)).toEqual(["no-room"]);
  member.store.hold();
  expect(await member.repair([peer.source])).toEqual(["busy"]);
  expect(member.disk.content(path(1, "seg"))).toEqual(before);
});

it("a repair works from a peer that has rewritten its files, and reports the messages that the peer no longer has", async () => {
  const [member, peer] = [await Member.filled(6), await Member.filled(7)];
  await peer.store.retain(
    policy({ nowMs: 2e12, topic: (id) => ({ ageMs: id === 1 ? 1e13 : 0, bytes: 1e9 }) }),
  );
  expect(await rewriteAll(peer.store)).toBeGreaterThan(0);
  member.flip(9);
  expect(await member.repair([peer.source])).toEqual(["repaired"]);
  member.flip(8);
  expect(await member.repair([peer.source])).toEqual(["removed"]);
  expect(await member.repair([peer.source], ["removed"])).toEqual(["repaired"]);
  await member.expectToHave(without(8, 11));
});

it("discarding a damaged block leaves a gap only in its topic, also after a restart", async () => {
  const member = await Member.filled(6);
  member.flip(8);
  expect(await member.find()).toMatchObject([
    { holes: [{ topicId: 3, after: 7, through: 11, messages: 2 }] },
  ]);
  await member.repair([], ["damaged"]);
  for (let starts = 0; starts < 2; starts += 1) {
    await member.expectToHave(without(8, 11));
    const { store } = member;
    expect(await store.read(query({ topics: { ids: [3] } }))).toMatchObject({ next: 7, trimmedThrough: 0 });
    expect((await readAll(store, { topics: { ids: [3] } })).gaps).toEqual([11]);
    expect((await readAll(store, { topics: { ids: [1, 2] } })).gaps).toEqual([]);
    expect([store.trimmedThrough({ ids: [3] }, 5), store.trimmedThrough({ ids: [3] }, 4, 5)]).toEqual([
      11, 0,
    ]);
    await member.start();
  }
});

it("an operator can discard a damaged block that has no index, and a file that is lost entirely", async () => {
  const member = await Member.filled(6);
  member.flip(LONE);
  await member.disk.unlink(path(1, "seg"));
  const [whole, newest] = await (await member.start()).find();
  expect(whole?.holes).toHaveLength(3);
  expect(newest?.holes).toMatchObject([{ topicId: UNKNOWN_TOPIC, messages: 1 }]);
  await member.repair([], ["damaged"]);
  const end = Math.max(...whole!.holes.map(({ through }) => through));
  await (await member.start()).expectToHave(without(LONE).slice(end));
  expect((await readAll(member.store)).gaps).toEqual([end, LONE]);
});

it("discarding damaged data skips any damage that appeared after the damage was last listed", async () => {
  const member = await Member.filled(6);
  member.flip(8);
  await member.find();
  member.flip(1);
  expect(await member.repair([], ["damaged"])).toEqual(["busy"]);
  expect(member.repairs.damaged[0]?.holes).toHaveLength(2);
});

it("damage to an index, to the record of removals or to already removed messages is repaired without a peer", async () => {
  const member = await Member.filled(6);
  const trim = () =>
    member.store.retain(policy({ nowMs: 2e12, topic: (id) => ({ ageMs: id === 3 ? 0 : 1e13, bytes: 1e9 }) }));
  member.disk.content(path(1, "idx"))[60]! ^= 1;
  await trim();
  expect(member.repairs.isIntact).toBe(false);
  expect(await member.repair([])).toEqual(["repaired"]);
  await trim();
  member.flip(8);
  member.disk.content(path(1, "trims"))[33]! ^= 1;
  expect(await member.repair([])).toEqual(["repaired", "repaired"]);
  await (await member.start()).expectToHave(ALL.filter(({ topic }) => topic.id !== 3));
});

it("discarding a damaged block keeps those of its messages that a peer still has", async () => {
  const [member, peer] = [await Member.filled(6), await Member.filled(3)];
  for (const store of [member, peer]) store.flip(8);
  await member.repair([peer.source], ["damaged"]);
  await member.expectToHave(without(8));
  expect((await readAll(member.store)).gaps).toEqual([10]);
});

it("a peer whose files are being replaced counts as unresponsive, not as having removed the messages", async () => {
  const [member, peer] = [await Member.filled(6), await Member.filled(7)];
  member.flip(8);
  const before = peer.repairs;
  await peer.store.open(peer.mark, topicOf);
  expect(await member.repair([(asked) => before.blocks(asked)], ["removed"])).toEqual(["unanswered"]);
});
