/** Tests what three members do while a log write is in progress. */
import { expect, onTestFinished, test } from "vitest";
import { EMPTY_CONF_STATE, MSG_HEARTBEAT } from "../../../cluster/base/types.ts";
import { command, leads, type Member, MemoryGroup, turnOfLoop } from "../../support/memory-group.ts";
import { emptyLogImage, MemoryLog } from "../../support/memory-log.ts";
import { MemoryNetwork } from "../../support/memory-transport.ts";

const IDS = ["1", "2", "3"];

/** A fake disk whose syncs block while `isHeld` is set. */
class Disk {
  isHeld = false;
  readonly waiting: (() => void)[] = [];
  readonly sync = async () => {
    if (this.isHeld) await new Promise<void>((resolve) => this.waiting.push(resolve));
  };

  async finishOne() {
    expect(this.waiting).toHaveLength(1);
    this.waiting.shift()!();
    await settle();
  }

  release() {
    this.isHeld = false;
    for (const finish of this.waiting.splice(0)) finish();
  }
}

type HeldMember = Member & { disk: Disk };

/** Lets pending work finish without advancing the clock, so that no heartbeat is sent. */
async function settle() {
  for (let turn = 0; turn < 20; turn += 1) await turnOfLoop();
}

async function three() {
  const group = new MemoryGroup(new MemoryNetwork());
  const members = IDS.map((id): HeldMember => {
    const [disk, image] = [new Disk(), emptyLogImage()];
    return { ...group.member(id, IDS, { image, log: new MemoryLog(image, disk.sync) }), disk };
  });
  onTestFinished(async () => {
    for (const { disk } of members) disk.release();
    await group.stop();
    expect(members.flatMap(({ failures }) => failures)).toEqual([]);
  });
  for (const each of members) await each.start({ founding: { ...EMPTY_CONF_STATE, voters: IDS } });
  await group.until(() => members.some(leads), "one leads");
  const leader = members.find(leads)!;
  const followers = members.filter((each) => each !== leader) as [HeldMember, HeldMember];
  leader.node.propose(command("first"));
  await group.until(() => members.every(({ machine }) => machine.applied.length === 1), "all follow");
  await settle();
  return { group, members, leader, followers };
}

async function propose({ node }: Member, text: string) {
  expect(node.propose(command(text))).toBe(true);
  await settle();
}

const stored = ({ image }: Member) =>
  image.entries.map(({ data }) => Buffer.from(data).toString()).filter(Boolean);

test("a leader whose write is pending replicates later entries, including one that a follower proposed", async () => {
  const { members, leader, followers } = await three();
  for (const { disk } of members) disk.isHeld = true;
  await propose(leader, "a");
  await propose(leader, "b");
  await propose(followers[0], "c");
  for (const { disk } of followers) disk.release();
  await settle();
  expect(followers.map(stored)).toEqual(followers.map(() => ["first", "a", "b", "c"]));
  expect(stored(leader)).toEqual(["first"]);
  // The commit quorum includes the leader, so no member may apply the entries before the leader has written them.
  expect(members.map(({ machine }) => machine.applied)).toEqual(members.map(() => ["first"]));
  await leader.disk.finishOne();
  expect(leader.machine.applied).toEqual(["first", "a"]);
  await leader.disk.finishOne();
  expect(members.map(({ machine }) => machine.applied)).toEqual(members.map(() => ["first", "a", "b", "c"]));
});

test("a committed entry is applied without waiting for the pending write of a later entry", async () => {
  const { members, leader, followers } = await three();
  const [quick, slow] = followers;
  for (const { disk } of members) disk.isHeld = true;
  await propose(leader, "a");
  await leader.disk.finishOne();
  await propose(leader, "b");
  expect(leader.machine.applied).toEqual(["first"]);
  await quick.disk.finishOne();
  expect(members.map(({ disk }) => disk.waiting.length)).toEqual([1, 1, 1]);
  expect([leader, quick, slow].map(({ machine }) => machine.applied)).toEqual([
    ["first", "a"],
    ["first", "a"],
    ["first"],
  ]);
  for (const { disk } of members) disk.release();
  await settle();
  expect(members.map(({ machine }) => machine.applied)).toEqual(members.map(() => ["first", "a", "b"]));
});

test("a leader whose disk hangs is replaced, although its clients go on proposing", async () => {
  const { group, leader, followers } = await three();
  leader.disk.isHeld = true;
  await group.until(
    () => {
      leader.node.propose(command("more"));
      return followers.some(leads);
    },
    "another one leads",
    200,
  );
});

test("a leader sends heartbeats between two slow writes, and they announce only what is on its disk", async () => {
  const { group, members, leader, followers } = await three();
  for (const { disk } of members) disk.isHeld = true;
  await propose(leader, "a");
  await propose(leader, "b");
  for (const { disk } of followers) disk.release();
  await settle();
  await group.pass(6);
  const commits = new Set<number>();
  group.network.drops = (_from, _to, frame) => {
    if (frame.kind === "raft" && frame.message.kind === MSG_HEARTBEAT) commits.add(frame.message.commit);
    return false;
  };
  await leader.disk.finishOne();
  expect([stored(leader), leader.node.status().commit]).toEqual([["first", "a"], leader.log.lastIndex() + 1]);
  expect([...commits]).toEqual([leader.log.lastIndex()]);
});

test("a new leader applies entries of older terms only after its own first entry is on its disk", async () => {
  const { group, leader, followers } = await three();
  for (const { disk } of followers) disk.isHeld = true;
  await propose(leader, "old");
  group.isolate(leader.id, IDS);
  for (const { disk } of followers) disk.release();
  for (const { log, disk } of followers) {
    const append = log.append.bind(log);
    log.append = (batch) => {
      disk.isHeld = batch.entries.length > 0 && followers.some((each) => each.log === log && leads(each));
      return append(batch);
    };
  }
  await group.until(() => followers.some(leads), "another one leads");
  await settle();
  const next = followers.find(leads)!;
  // The previous term's entry must not be applied yet. If this leader crashed now, it could be overwritten (Raft thesis, figure 3.7).
  expect(next.node.status().commit).toBe(next.log.lastIndex() + 1);
  expect(next.machine.applied).toEqual(["first"]);
  await next.disk.finishOne();
  expect(next.machine.applied).toEqual(["first", "old"]);
});
