/** Tests that followers replace a leader that sends heartbeats but cannot commit, and only such a leader. */
import { afterEach, beforeEach, expect, test } from "vitest";
import { encodeFrame } from "../../../cluster/transport/frame-codec.ts";
import type { PeerFrame } from "../../../cluster/transport/transport.ts";
import { command, LIMITS, leads, type Member, MemoryGroup } from "../../support/memory-group.ts";
import { MemoryNetwork } from "../../support/memory-transport.ts";

const TIMEOUT = LIMITS.electionTicks;
const LARGE = command("x".repeat(3_000));

let group: MemoryGroup;
beforeEach(() => {
  group = new MemoryGroup(new MemoryNetwork());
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
  return members as [Member, Member, Member, ...Member[]];
}

const isLarge = (frame: PeerFrame): boolean => encodeFrame(frame).byteLength > 1_400;
const hasEntries = (frame: PeerFrame): boolean => frame.kind === "raft" && frame.message.entries.length > 0;

/** Proposes a large command twice in each election timeout. Returns whether `reader` gets one committed in time. */
async function commitsWithin(timeouts: number, writer: Member, reader = writer): Promise<boolean> {
  const isCommitted = (): boolean =>
    reader.image.entries.some(
      ({ index, data }) => data.length === LARGE.length && index <= reader.node.status().commit,
    );
  for (let round = 0; round < 2 * timeouts && !isCommitted(); round += 1) {
    writer.node.propose(LARGE);
    await group.pass(TIMEOUT / 2);
  }
  return isCommitted();
}

test.each([
  [3, "both ways", "follower"],
  [3, "from it", "follower"],
  [3, "to it", "follower"],
  [5, "both ways", "follower"],
  [3, "both ways", "leader"],
])(
  "of %i members, a leader that loses large frames %s is replaced after a write to a %s",
  async (size, way, at) => {
    const [leader, follower] = await found(size);
    group.network.drops = (from, to, frame) =>
      isLarge(frame) && ((way !== "to it" && from === leader.id) || (way !== "from it" && to === leader.id));
    if (at === "leader") {
      leader.node.propose(LARGE);
      await group.pass(5 * TIMEOUT);
    }
    expect(await commitsWithin(at === "leader" ? 1 : 5, follower)).toBe(true);
    expect([leads(leader), leader.node.stalledLeader.steppedDownAgoMs]).toEqual([false, expect.any(Number)]);
    const { term } = follower.node.status();
    await group.pass(60 * TIMEOUT);
    expect(follower.node.status().term).toBe(term);
  },
);

test("a leader whose appends are lost is replaced although it answers probes", async () => {
  const [leader, follower] = await found(3);
  group.network.drops = (from, _, frame) => from === leader.id && hasEntries(frame);
  expect(await commitsWithin(5, follower)).toBe(true);
});

test("a replaced leader can lead again when it is needed", async () => {
  const [old, ...others] = await found(3);
  group.network.drops = (from, to, frame) => isLarge(frame) && [from, to].includes(old.id);
  await commitsWithin(5, others[0]);
  group.network.drops = () => false;
  await group.pass(11 * TIMEOUT);
  await group.settled(others[0].node.changes.transfer(old.id), "the transfer");
  expect(leads(old)).toBe(true);
});

test.each<[string, (leader: Member, writer: Member, third: Member) => unknown]>([
  [
    "all links lose large frames",
    () =>
      Object.assign(group.network, { drops: (_f: string, _t: string, frame: PeerFrame) => isLarge(frame) }),
  ],
  [
    "only the writer's link to the leader loses them",
    (leader, writer) => {
      group.network.drops = (from, to, frame) => isLarge(frame) && from === writer.id && to === leader.id;
    },
  ],
  [
    "the others are no majority without it",
    (leader, _, third) => {
      group.network.drops = (from, _to, frame) => isLarge(frame) && from === leader.id;
      return third.node.stop();
    },
  ],
])("the leader stays if %s", async (_, breakIt) => {
  const [leader, writer, third] = await found(3);
  const { term } = leader.node.status();
  await breakIt(leader, writer, third);
  expect(await commitsWithin(30, writer)).toBe(false);
  expect(leader.node.status()).toMatchObject({ role: "leader", term });
});

test("if every leader stalls, the pauses between elections grow", async () => {
  const [leader, writer] = await found(3);
  const { term } = leader.node.status();
  group.network.drops = (_from, _to, frame) => hasEntries(frame);
  await commitsWithin(300, writer);
  expect(writer.node.status().term - term).toBeLessThan(12);
});

test("healthy members exchange no probes", async () => {
  const [leader, follower] = await found(3);
  const methods: string[] = [];
  group.network.drops = (_from, _to, frame) => frame.kind === "request" && methods.push(frame.method) < 0;
  for (let tick = 0; tick < 10 * TIMEOUT; tick += 1) {
    for (const { id, node } of [leader, follower]) node.propose(command(`${id} ${tick}`));
    await group.pass(1);
  }
  expect(methods.filter((method) => method.startsWith("leader-"))).toEqual([]);
});
