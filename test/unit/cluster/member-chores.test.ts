/** Tests the leader's background maintenance: recording members' directory ids and addresses, and promoting learners. */
import { beforeEach, describe, expect, test } from "vitest";
import { CallingPeers } from "../../support/calling-peers.ts";
import { HandTicker, turnOfLoop } from "../../support/memory-group.ts";
import { member, outcomeOf, PlayedMember, rosterOf } from "../../support/played-member.ts";

let ticker: HandTicker;
let peers: CallingPeers;

beforeEach(() => {
  ticker = new HandTicker();
  peers = new CallingPeers(ticker);
});

const outcome = <Result>(promise: Promise<Result>): Promise<Result | string> => outcomeOf(ticker, promise);

const THREE = ["1", "2", "3"];

async function chores(node: PlayedMember, times = 5): Promise<void> {
  for (let time = 0; time < times; time += 1) {
    node.changes.runMaintenance();
    await turnOfLoop();
  }
}

describe("any member's background maintenance", () => {
  test.each([
    ["another member leads", "2"],
    ["there is no leader", ""],
  ])("sends a moved member's new address to the others while %s", async (_what, leaderId) => {
    const one = new PlayedMember(peers, "1", leaderId, THREE);
    const two = new PlayedMember(peers, "2", leaderId, THREE);
    one.met.set("2", { peer: "h2:1", tag: "t2" });
    one.met.set("3", { peer: "moved:3", tag: "t3" });
    await chores(one);
    expect([...two.told]).toEqual([["3", "moved:3"]]);
  });

  test.each<[string, (node: PlayedMember) => void]>([
    ["that is dead", (node) => node.dead.add("3")],
    ["that has a different disk", (node) => node.met.set("3", { peer: "moved:3", tag: "of another disk" })],
  ])("does not announce the new address of a member %s", async (_what, arrange) => {
    const one = new PlayedMember(peers, "1", "1", THREE);
    const two = new PlayedMember(peers, "2", "1", THREE);
    one.met.set("3", { peer: "moved:3", tag: "t3" });
    arrange(one);
    await chores(one);
    expect([[...two.told], one.proposed]).toEqual([[], []]);
  });
});

describe("the leader's background maintenance", () => {
  test("records members' data directory ids and changed addresses, one change at a time", async () => {
    const roster = rosterOf();
    const members = Object.fromEntries(THREE.map((id) => [id, member(id, "")]));
    const leader = new PlayedMember(peers, "1", "1", THREE, { ...roster, members });
    for (const id of THREE) leader.met.set(id, { peer: `h${id}:1`, tag: `t${id}` });
    expect([leader.changes.unmet, leader.changes.isFounded]).toEqual([THREE, false]);
    leader.changes.runMaintenance();
    leader.changes.runMaintenance();
    expect(leader.proposed).toHaveLength(1);
    expect(leader.changes.isFounded).toBe(false);
    await chores(leader);
    expect(leader.proposed.map(({ kind, id }) => `${kind} ${id}`)).toEqual([
      "update 1",
      "update 2",
      "update 3",
    ]);
    expect(leader.membership.roster.members).toEqual(rosterOf(...THREE).members);
    expect(leader.changes.unmet).toEqual([]);
    leader.met.set("2", { peer: "moved:2", tag: "t2" });
    await chores(leader);
    expect(leader.membership.roster.members["2"]).toEqual({ ...member("2"), peer: "moved:2" });
    expect(leader.proposed).toHaveLength(4);
  });

  test("never overwrites a member's recorded data directory id", async () => {
    const leader = new PlayedMember(peers, "1", "1", THREE);
    leader.met.set("2", { peer: "moved:2", tag: "of another disk" });
    await chores(leader);
    expect(leader.proposed).toEqual([]);
  });

  test.each<[string, (leader: PlayedMember) => void, boolean]>([
    ["that has caught up", () => undefined, true],
    [
      "that is nearly there",
      (leader) => leader.progress.set("4", { match: 40, awaitsSnapshot: false }),
      true,
    ],
    ["that is far behind", (leader) => leader.progress.set("4", { match: 30, awaitsSnapshot: false }), false],
    ["whose progress is unknown", (leader) => leader.progress.delete("4"), false],
    [
      "that gets a snapshot",
      (leader) => leader.progress.set("4", { match: 100, awaitsSnapshot: true }),
      false,
    ],
    ["that is dead", (leader) => leader.dead.add("4"), false],
    ["that does not support the cluster version", (leader) => leader.older.add("4"), false],
  ])(
    "promotes a learner only when it is ready; here, a learner %s (%#)",
    async (_what, arrange, isPromoted) => {
      const leader = new PlayedMember(peers, "1", "1", THREE);
      await outcome(leader.changes.add("4", member("4")));
      leader.progress.set("4", { match: 100, awaitsSnapshot: false });
      arrange(leader);
      await chores(leader);
      expect(leader.membership.current.voters.includes("4")).toBe(isPromoted);
    },
  );

  test("does not promote a learner that asked to stay a learner", async () => {
    const leader = new PlayedMember(peers, "1", "1", THREE);
    await outcome(leader.changes.add("4", member("4", "t4", false)));
    leader.progress.set("4", { match: 100, awaitsSnapshot: false });
    await chores(leader);
    expect(leader.membership.current.learners).toEqual(["4"]);
  });

  test.each<[string, (node: PlayedMember) => void]>([
    ["the node is not the leader", (node) => (node.isLeader = false)],
    ["leadership is being transferred", (node) => (node.isTransferring = true)],
  ])("proposes nothing while %s", async (_what, arrange) => {
    const node = new PlayedMember(peers, "1", "1", THREE);
    node.met.set("2", { peer: "moved:2", tag: "t2" });
    arrange(node);
    await chores(node);
    expect(node.proposed).toEqual([]);
  });

  test("reports the cluster as fully formed only when every member has all applied entries", () => {
    const leader = new PlayedMember(peers, "1", "1", THREE);
    expect(leader.changes.isFounded).toBe(true);
    leader.progress.set("3", { match: 99, awaitsSnapshot: false });
    expect(leader.changes.isFounded).toBe(false);
    leader.progress.set("3", { match: 100, awaitsSnapshot: false });
    leader.isLeader = false;
    expect(leader.changes.isFounded).toBe(false);
  });
});
