/** Tests the default size limits against a model of a member whose messages are only byte counts. */
import { expect, it } from "vitest";
import { seededRandom } from "../../../load/lib/support.ts";
import { AUTOMATIC, diskBounds } from "../../../src/base/limits/limits.ts";
import { SizeLimit } from "../../../src/services/retention/size-limit.ts";
import { sample } from "../../support/effort.ts";

const MIB = 2 ** 20;
const GIB = 2 ** 30;
const FILE = 64 * MIB;
const AUTO = { bytes: AUTOMATIC, heldBytes: AUTOMATIC };
type Kind = "retention" | "topic" | "rule" | "sessions";

class Member {
  readonly held = { retention: 0, topic: 0, rule: 0, sessions: 0, dead: 0 };
  /** The bytes that other programs use on the disk. */
  foreign = 0;
  peers: (number | undefined)[] = [];
  settings = AUTO;
  hasFullBacklog = false;
  note = "";
  writes = 0;
  limit!: SizeLimit;
  diskBytes: number;

  constructor(diskBytes: number) {
    this.diskBytes = diskBytes;
    this.restart();
  }

  get stored(): number {
    return Object.values(this.held).reduce((sum, bytes) => sum + bytes);
  }

  get free(): number {
    return this.diskBytes - this.foreign - this.stored;
  }

  restart(): void {
    this.limit = new SizeLimit({
      disks: () => ({
        totalBytes: this.diskBytes,
        freeBytes: this.free,
        spareBytes: this.free - diskBounds(this.diskBytes).resume,
        peers: this.peers,
      }),
      store: { bytes: () => this.stored, held: this.held },
      hasFullBacklog: () => this.hasFullBacklog,
      directory: {
        sizeNote: this.note,
        keepSizeNote: async (text) => {
          this.note = text;
          this.writes += 1;
        },
      },
      fileBytes: FILE,
      limitBytesMin: GIB,
      logger: { warn: () => undefined },
    });
  }

  /** Runs retention as the store does, and returns the bytes that it evicted. */
  async round(): Promise<number> {
    const { held, stored } = this;
    const capacity = this.limit.lastCapacities(this.settings);
    if (capacity !== undefined) {
      held.topic = Math.min(held.topic, capacity.protected);
      held.retention = Math.min(held.retention, capacity.ordinary);
      if (!this.hasFullBacklog)
        held.sessions = Math.min(held.sessions, capacity.held + capacity.ordinary - held.retention);
    }
    await this.limit.record(this.settings);
    return stored - this.stored;
  }

  /** Publishes a file's worth at a time, with a run of retention after each. */
  async publish(kind: Kind, bytes: number): Promise<void> {
    await this.round();
    for (let sent = 0; sent < bytes; sent += FILE) {
      this.held[kind] += FILE;
      expect(this.free, "the disk is full").toBeGreaterThan(diskBounds(this.diskBytes).full);
      await this.round();
    }
  }
}

const inGib = (bytes: number): number => Math.round((10 * bytes) / GIB) / 10;

it.each([
  // The disk, what other programs use, and the size of the history, all in GiB.
  [250, 0, 50],
  [250, 170, 50],
  [250, 190, 35],
  [250, 225, 12.5],
  [20, 18, 1],
  [10, 9, 0.5],
  [4, 0, 1],
  [2, 0, 1],
])("on a disk of %d GiB with %d in use, the history grows to %d GiB", async (disk, foreign, history) => {
  const member = new Member(disk * GIB);
  member.foreign = foreign * GIB;
  await member.publish("retention", disk * GIB);
  expect(inGib(member.held.retention)).toBe(history);
});

it("the smallest member's disk sets the limit, also after a restart while that member is down", async () => {
  const member = new Member(250 * GIB);
  member.peers = [500 * GIB, 20 * GIB];
  await member.round();
  member.peers = [500 * GIB, undefined];
  member.restart();
  await member.publish("retention", 10 * GIB);
  expect(member.limit.resolve(AUTO)).toEqual({ bytes: 4 * GIB, heldBytes: 2 * GIB });
  member.peers = [500 * GIB];
  expect(member.limit.resolve(AUTO).bytes).toBe(50 * GIB);
});

it.each<[string, (member: Member) => unknown]>([
  ["another program fills the disk", (member) => (member.foreign += member.free)],
  ["a member with a small disk joins", (member) => member.peers.push(8 * GIB)],
  ["the file system reports a smaller size", (member) => (member.diskBytes = 30 * GIB)],
  ["its record of the sizes is lost, as after a restore", (member) => (member.note = "{")],
])("a history keeps its size when %s", async (_, change) => {
  const member = new Member(100 * GIB);
  await member.publish("retention", 15 * GIB);
  await member.publish("topic", 5 * GIB);
  await member.publish("sessions", 3 * GIB);
  change(member);
  for (const _ of [1, 2, 3]) {
    expect(await member.round()).toBe(0);
    member.restart();
  }
});

it("a history keeps its size when an explicit limit is removed", async () => {
  const member = new Member(100 * GIB);
  member.settings = { ...AUTO, bytes: 70 * GIB };
  await member.publish("retention", 60 * GIB);
  member.settings = AUTO;
  member.restart();
  await member.publish("retention", 5 * GIB);
  expect(inGib(member.held.retention)).toBe(60);
});

it("topics with a rule and the others may fill all but a tenth of the disk, and the others keep a tenth of their limit", async () => {
  const member = new Member(100 * GIB);
  await member.publish("retention", 30 * GIB);
  await member.publish("topic", 100 * GIB);
  expect([member.held.topic, member.held.retention].map(inGib)).toEqual([88, 2]);
});

it("the history gives way to a budget", async () => {
  const member = new Member(30 * GIB);
  await member.publish("retention", 10 * GIB);
  await member.publish("rule", 25 * GIB);
  expect([member.held.rule, member.held.retention].map(inGib)).toEqual([25, 2]);
});

it("when space is short, backlogs take half of it from topics without a rule, and none from the others", async () => {
  const member = new Member(250 * GIB);
  member.foreign = 226 * GIB;
  await member.publish("topic", 4 * GIB);
  await member.publish("retention", 20 * GIB);
  await member.publish("sessions", 20 * GIB);
  expect([member.held.topic, member.held.retention, member.held.sessions].map(inGib)).toEqual([4, 4, 4]);
});

it("backlogs get at least 1 GiB on top of the history on a small disk", async () => {
  const member = new Member(4 * GIB);
  await member.publish("retention", 2 * GIB);
  await member.publish("sessions", 2 * GIB);
  expect([member.held.retention, member.held.sessions].map(inGib)).toEqual([1, 1]);
});

it.each([
  // The explicit size limit and the resulting limit on backlogs, in GiB.
  [0.125, 1],
  [20, 10],
  [85, 5],
  [100, 1],
])("beside an explicit limit of %d GiB on a disk of 100, backlogs get %d GiB", async (bytes, held) => {
  const {
    bytesMax,
    heldBytesMax = 0,
    capacities,
  } = new Member(100 * GIB).limit.limits({ ...AUTO, bytes: bytes * GIB });
  expect([bytesMax / GIB, inGib(heldBytesMax), capacities]).toEqual([bytes, held, undefined]);
});

it("a full history writes its record no more, and restarts in the middle of a flood do not raise its limit", async () => {
  const member = new Member(20 * GIB);
  member.foreign = 18 * GIB;
  await member.publish("retention", 2 * GIB);
  const { writes, stored } = member;
  for (let restart = 0; restart < 20; restart += 1) {
    member.held.retention += 2 * FILE;
    member.restart();
    await member.round();
  }
  expect([member.writes, member.stored]).toEqual([writes, stored]);
});

it("after a deletion on a crowded disk, the history does not take back space that other programs now use", async () => {
  const member = new Member(100 * GIB);
  await member.publish("retention", 20 * GIB);
  member.held.retention = 2 * GIB;
  member.foreign = 96 * GIB;
  await member.publish("retention", 20 * GIB);
  expect(inGib(member.held.retention)).toBe(2.4);
});

it("whatever is published and whatever else uses the disk, only new messages evict, and they never fill it", async () => {
  for (let seed = 1; seed <= sample(30, 2_000); seed += 1) {
    const random = seededRandom(seed);
    const pick = <T>(...choices: T[]): T => choices[Math.floor(random() * choices.length)]!;
    const member = new Member(pick(2, 4, 10, 30) * GIB);
    for (let step = 0; step < 12; step += 1) {
      await member.publish(
        pick("retention", "retention", "topic", "sessions"),
        (random() * member.diskBytes) / 4,
      );
      // The next run may still trade ordinary messages for a backlog that has just grown.
      await member.round();
      if (random() < 0.3) member.restart();
      if (random() < 0.2) member.peers = [pick(undefined, 2 * GIB, 100 * GIB)];
      const leftBytes = Math.max(512 * MIB, random() * member.free);
      member.foreign = pick(0, member.foreign, Math.max(0, member.foreign + member.free - leftBytes));
      expect(await member.round(), `seed ${seed}, step ${step}`).toBe(0);
    }
  }
});
