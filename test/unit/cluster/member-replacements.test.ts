/** Tests how the leader replaces a member when it finds an empty node at that member's address. */
import { beforeEach, expect, test } from "vitest";
import { nextReplacementId } from "../../../cluster/base/replacement-ids.ts";
import { KnownPeers } from "../../../cluster/known-peers.ts";
import type { PeerIdentity, ProbeResult } from "../../../cluster/transport/handshake.ts";
import { CallingPeers } from "../../support/calling-peers.ts";
import { HandTicker, turnOfLoop } from "../../support/memory-group.ts";
import { member, PlayedMember, rosterOf } from "../../support/played-member.ts";

const EMPTY: PeerIdentity = { id: "2", clusterId: "", tag: "new", address: "h2:1", empty: "wiped" };
let leader: PlayedMember;

beforeEach(() => {
  leader = new PlayedMember(new CallingPeers(new HandTicker()), "1", "1", ["1", "2", "3"]);
  leader.dead = new Set(["2", "1002", "2002"]);
});

/** Runs the maintenance once after these handshakes, and returns the changes that it has proposed. */
async function step(...results: Partial<ProbeResult>[]): Promise<string[]> {
  for (const result of results)
    leader.changes.replacements.probed({
      to: "2",
      address: "h2:1",
      peer: EMPTY,
      refusal: "member_unknown",
      ...result,
    });
  leader.changes.runMaintenance();
  await turnOfLoop();
  return leader.proposed.splice(0).map(({ kind, id }) => `${kind} ${id}`);
}

function catchUp(id: string): void {
  leader.dead.delete(id);
  leader.progress.set(id, { match: leader.lastIndex, awaitsSnapshot: false });
}

test("the leader replaces a member whose disk was wiped: it adds a learner, removes the old id, then promotes the learner", async () => {
  expect(await step({})).toEqual(["add-learner 1002"]);
  expect(leader.membership.roster.members["1002"]).toEqual(member("2", "new"));
  expect(await step({}, { to: "1002" })).toEqual([]);
  catchUp("1002");
  expect(await step()).toEqual(["remove 2"]);
  expect(await step()).toEqual(["promote 1002"]);
  expect(await step()).toEqual([]);
});

test("a wiped learner is replaced by a learner", async () => {
  leader.apply({ kind: "add-learner", id: "4", member: member("4", "t4", false) });
  leader.dead = new Set(["4"]);
  await step({ to: "4", address: "h4:1", peer: { ...EMPTY, id: "4", address: "h4:1" } });
  catchUp("1004");
  expect([await step(), await step()]).toEqual([["remove 4"], []]);
});

test.each<[string, Partial<ProbeResult>]>([
  ["was reached at another address", { address: "former:1" }],
  ["advertises another address", { peer: { ...EMPTY, address: "other:1" } }],
  ["has another node id", { peer: { ...EMPTY, id: "7" } }],
  ["has the member's directory", { peer: { ...EMPTY, tag: "t2" } }],
])("an unreachable member is not replaced by an empty node that %s", async (_name, result) => {
  expect(await step(result)).toEqual([]);
});

test("an empty node seen while a member was alive does not replace that member, even after the member fails", async () => {
  leader.dead.clear();
  expect(await step({})).toEqual([]);
  leader.dead.add("2");
  expect(await step()).toEqual([]);
});

test("a wiped member is not replaced by a follower, or without a quorum of the other members", async () => {
  leader.dead.add("3");
  expect(await step({})).toEqual([]);
  leader.dead.delete("3");
  leader.isLeader = false;
  expect(await step({})).toEqual([]);
});

test("the learner added to replace a member is removed if that member returns with its old disk", async () => {
  await step({});
  leader.dead.delete("2");
  expect(await step()).toEqual([]);
  catchUp("2");
  expect(await step()).toEqual(["remove 1002"]);
});

test("while a member and its replacement are both alive, the leader leaves the membership unchanged", async () => {
  await step({});
  catchUp("2");
  catchUp("1002");
  expect(await step()).toEqual([]);
});

test("a replacement learner whose disk is also wiped is removed before the next replacement is added", async () => {
  await step({});
  const peer = { ...EMPTY, tag: "newer" };
  expect(await step({ peer }, { to: "1002", peer })).toEqual(["remove 1002"]);
  expect(await step({ peer })).toEqual(["add-learner 2002"]);
});

test("a member that an operator has numbered 1002 is not mistaken for the replacement of node 2", async () => {
  leader.apply({ kind: "add-learner", id: "1002", member: member("1002") });
  catchUp("1002");
  expect(await step()).toEqual(["promote 1002"]);
  expect(nextReplacementId("2", leader.membership.roster)).toBe("2002");
});

test("a replacement member is also dialed at the address configured for the member that it replaced", () => {
  const peers = new KnownPeers(() => ({ ...rosterOf("1", "1002"), removed: ["2"] }));
  peers.expect(new Map([["2", "moved:1"]]));
  expect(peers.reachable(new Map([["1002", "h2:1"]])).get("1002")).toEqual(["h2:1", "moved:1"]);
});
