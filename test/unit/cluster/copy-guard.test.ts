/** Tests that no committed entry is lost when members of an in-memory Raft group restart from older copies of their logs. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { command, leads, type Member, MemoryGroup } from "../../support/memory-group.ts";
import type { MemoryLogImage } from "../../support/memory-log.ts";
import { MemoryNetwork } from "../../support/memory-transport.ts";

/** A number of ticks that is long enough for several elections. */
const TICKS = 100;

let group: MemoryGroup;
/** Records, for each member, the values that it has saved for its "data directory is a copy" flag. */
let saved: Record<string, boolean[]>;

beforeEach(() => {
  group = new MemoryGroup(new MemoryNetwork());
  saved = {};
});

afterEach(() => group.stop());

/** Starts a new group and returns its members, the leader first. */
async function found(size: number) {
  const ids = Array.from({ length: size }, (_, at) => String(at + 1));
  const members = ids.map((id) => group.member(id, ids));
  for (const member of members) await member.start();
  await group.until(() => members.some(({ node }) => node.changes.isFounded), "the group is founded");
  await group.pass(5);
  members.sort((a, b) => Number(leads(b)) - Number(leads(a)));
  return members as [Member, Member, Member, Member, Member];
}

function copyOf({ image }: Member): MemoryLogImage {
  return { ...image, entries: [...image.entries] };
}

async function stop(...members: Member[]) {
  for (const { node } of members) await node.stop();
}

async function restart(old: Member, image = old.image, isCopy = image !== old.image) {
  await stop(old);
  const values: boolean[] = [];
  saved[old.id] = values;
  const copyFlag = { isSet: isCopy, save: async (value: boolean) => void values.push(value) };
  const member = group.member(old.id, [], { image, snapshots: old.snapshots, copyFlag });
  await member.start();
  return member;
}

async function write({ node, machine }: Member, text: string) {
  node.propose(command(text));
  await group.until(() => machine.applied.includes(text), "the write is applied");
}

async function expectRecovered(members: readonly Member[], text: string) {
  const isDone = ({ node, machine }: Member) => machine.applied.includes(text) && !node.isAbstaining;
  await group.until(() => members.every(isDone), "all members have the entry and vote");
  expect(members.flatMap(({ failures }) => failures)).toEqual([]);
}

async function expectWaiting(copy: Member, others: readonly Member[], missing: readonly Member[]) {
  await group.pass(TICKS);
  expect([copy, ...others].filter(leads)).toEqual([]);
  expect(copy.node.isAbstaining).toBe(true);
  expect(copy.node.copyGuard.awaitedVoters?.toSorted()).toEqual(missing.map(({ id }) => id).sort());
}

test("a member restarted from a copy of its log does not vote until a stopped voter returns", async () => {
  const [a, b, c] = await found(3);
  await write(a, "kept");
  await stop(c);
  const copy = await restart(b, copyOf(b));
  await expectWaiting(copy, [a], [c]);
  expect(saved[b.id]).toEqual([]);
  await expectRecovered([a, copy, await restart(c)], "kept");
  expect(saved[b.id]).toEqual([false]);
});

test("in a group of five, a member restarted from a copy of its log rejoins although another voter is down", async () => {
  const [a, b, c] = await found(5);
  await stop(b, c);
  await write(a, "kept");
  await expectRecovered([await restart(b, copyOf(b))], "kept");
});

test("in a group of five, a member restarted from an old copy cannot elect a leader with two lagging members", async () => {
  const [a, b, c, d, e] = await found(5);
  const old = copyOf(b);
  await stop(d, e);
  await write(a, "kept");
  await stop(a, c);
  const [copy, ...lagging] = [await restart(b, old), await restart(d), await restart(e)] as const;
  await expectWaiting(copy, lagging, [a, c]);
  await expectRecovered([copy, ...lagging, await restart(c)], "kept");
});

test.each([0, 1, 2])(
  "when all members restart from copies of different ages, the newest copy's entries survive (%i)",
  async (turn) => {
    const all = (await found(3)).slice(0, 3);
    const images = [];
    for (const at of [0, 1, 2]) {
      await write(all[0]!, `entry ${at}`);
      await group.pass(3);
      const member = all[(at + turn) % 3]!;
      images.push({ member, image: copyOf(member) });
    }
    await stop(...all);
    const copies = [];
    for (const { member, image } of images) copies.push(await restart(member, image));
    await expectRecovered(copies, "entry 2");
  },
);

test("a member restarted from an old copy does not vote for a lagging member after the most current member fails", async () => {
  const [a, b, c] = await found(3);
  const old = copyOf(b);
  await stop(c);
  await write(a, "kept");
  await stop(a, b);
  const [newest, copy, lagging] = [await restart(a), await restart(b, old), await restart(c)];
  await group.until(() => copy.node.copyGuard.awaitedVoters === null, "the copy has both reports");
  await stop(newest);
  await group.pass(TICKS);
  expect([copy, lagging].filter(leads)).toEqual([]);
  await expectRecovered([await restart(newest), copy, lagging], "kept");
});

test("a member restarted from a copy votes for no other member in the highest term that a peer has reached", async () => {
  const [a, b] = await found(2);
  const old = copyOf(b);
  await stop(a, b);
  a.image.hardState = { ...a.image.hardState, term: 9, vote: a.id };
  await restart(a);
  const copy = await restart(b, old);
  const append = vi.spyOn(copy.log, "append");
  await group.until(() => !copy.node.isAbstaining, "the copy is an ordinary member");
  expect(append.mock.calls[0]?.[0].hardState).toMatchObject({ term: 9, vote: b.id });
});

test("a member restarted from a copy also waits to hear from voters that were added after the copy was made", async () => {
  const [a, b, c] = await found(3);
  const old = copyOf(b);
  const added = group.member("4", []);
  await added.start({ contacts: new Map([[a.id, "leader"]]) });
  await group.settled(
    a.node.changes.add("4", { peer: "node-4:7000", tag: "tag of 4", wantsVote: true }),
    "add",
  );
  await group.until(() => c.node.status().voters.includes("4"), "node 4 is a voter");
  await stop(added);
  await expectWaiting(await restart(b, old), [a, c], [added]);
});

test.each([
  ["its flag is set", true],
  ["nothing marks it as a copy", false],
])("a member that has lost entries which it had acknowledged stops if %s", async (_, isCopy) => {
  const [a, b] = await found(3);
  const old = copyOf(b);
  await write(a, "forgotten");
  const copy = await restart(b, old, isCopy);
  await group.until(() => copy.failures.length > 0, "the member stops");
  expect(copy.failures).toMatchObject([{ code: "member_outdated" }]);
  expect(saved[b.id]).toEqual(isCopy ? [] : [true]);
});

test.each([
  ["its flag is set", true],
  ["the revert left no trace", false],
])("in a group of two, a member reverted to an old log catches up if %s", async (_, isCopy) => {
  const [a, b] = await found(2);
  const old = copyOf(b);
  await write(a, "kept");
  await expectRecovered([a, await restart(b, old, isCopy)], "kept");
});

test("a sole voter on a copied log becomes the leader at once", async () => {
  const [a] = await found(1);
  const copy = await restart(a, copyOf(a));
  expect([leads(copy), copy.node.isAbstaining]).toEqual([true, false]);
});
