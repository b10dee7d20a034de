/** Tests membership changes, which any node can request and the leader makes one at a time. */
import { beforeEach, describe, expect, test } from "vitest";
import type { MembershipChange } from "../../../cluster/base/types.ts";
import type { MemberChanges } from "../../../cluster/member-changes.ts";
import { CallingPeers } from "../../support/calling-peers.ts";
import { HandTicker, turnOfLoop } from "../../support/memory-group.ts";
import { member, outcomeOf, PlayedMember } from "../../support/played-member.ts";

let ticker: HandTicker;
let peers: CallingPeers;

beforeEach(() => {
  ticker = new HandTicker();
  peers = new CallingPeers(ticker);
});

const outcome = <Result>(promise: Promise<Result>): Promise<Result | string> => outcomeOf(ticker, promise);

const THREE = ["1", "2", "3"];

describe.each([
  ["on the leader", "1"],
  ["through another node", "2"],
])("a membership request made %s", (_where, asked) => {
  let leader: PlayedMember;
  let changes: MemberChanges;

  beforeEach(() => {
    leader = new PlayedMember(peers, "1", "1", THREE);
    changes = asked === "1" ? leader.changes : new PlayedMember(peers, "2", "1", THREE).changes;
  });

  test("adds a node as a learner, and repeating it succeeds without a second change", async () => {
    expect(await outcome(changes.add("4", member("4")))).toBeUndefined();
    expect(leader.membership.current.learners).toEqual(["4"]);
    expect(leader.membership.roster.members["4"]).toEqual(member("4"));
    expect(await outcome(changes.add("4", member("4")))).toBeUndefined();
    expect(await outcome(changes.add("4", member("4", "")))).toBeUndefined();
    expect(leader.proposed).toHaveLength(1);
  });

  test("to add a member again with the other role fails, unless the node itself is joining", async () => {
    await outcome(changes.add("4", member("4", "", false)));
    expect(await outcome(changes.add("4", member("4", "", true)))).toBe("member_exists");
    expect(await outcome(changes.add("3", member("3", "", false)))).toBe("member_exists");
    expect(await outcome(changes.add("4", member("4", "t4", true)))).toBeUndefined();
  });

  test("to add a node fails if its id was removed or belongs to another data directory", async () => {
    await outcome(changes.add("4", member("4", "")));
    expect(await outcome(changes.add("4", member("4", "t4")))).toBeUndefined();
    expect(await outcome(changes.add("3", member("3", "of another disk")))).toBe("member_exists");
    expect(await outcome(changes.add("9", member("9")))).toBe("member_removed");
  });

  test("to add a member again at a new address succeeds only with that member's data directory id", async () => {
    const moved = { ...member("3"), peer: "elsewhere:1" };
    expect(await outcome(changes.add("3", moved))).toBeUndefined();
    expect(await outcome(changes.add("3", { ...moved, tag: "" }))).toBe("member_exists");
    expect(leader.proposed).toEqual([]);
  });

  test("to add a node at another member's address fails, and leaves the node's id free for later use", async () => {
    await outcome(changes.add("4", member("4")));
    const refused = changes.add("5", { ...member("5"), peer: "h4:1" });
    refused.catch(() => undefined);
    expect(await outcome(refused)).toBe("member_exists");
    await expect(refused).rejects.toThrow("node 4");
    expect(await outcome(changes.add("4", member("4")))).toBeUndefined();
    expect(leader.proposed).toHaveLength(1);
    expect(await outcome(changes.add("5", member("5")))).toBeUndefined();
  });

  test("to add a node may use another member's former address, but not its current one", async () => {
    leader.met.set("3", { peer: "new:1", tag: "t3" });
    expect(await outcome(changes.add("4", { ...member("4"), peer: "new:1" }))).toBe("member_exists");
    expect(await outcome(changes.add("4", { ...member("4"), peer: "h3:1" }))).toBeUndefined();
  });

  test("to promote a learner marks it as wanting a vote, and is idempotent", async () => {
    await outcome(changes.add("4", member("4", "t4", false)));
    expect(await outcome(changes.promote("4"))).toBeUndefined();
    expect(leader.membership.roster.members["4"]?.wantsVote).toBe(true);
    expect(leader.membership.current.learners).toEqual(["4"]);
    expect(await outcome(changes.promote("4"))).toBeUndefined();
    expect(leader.proposed.map(({ kind }) => kind)).toEqual(["add-learner", "update"]);
    expect(await outcome(changes.promote("8"))).toBe("member_unknown");
  });

  test("to remove a member removes it, and is idempotent", async () => {
    expect(await outcome(changes.remove("3"))).toBeUndefined();
    expect(leader.membership.current.voters).toEqual(["1", "2"]);
    expect(leader.membership.roster.removed).toEqual(["9", "3"]);
    expect(await outcome(changes.remove("3"))).toBeUndefined();
    // Each of the two requests confirms the removal by committing one more entry, of kind "update".
    expect(leader.proposed.map(({ kind }) => kind)).toEqual(["remove", "update", "update"]);
    expect(await outcome(changes.remove("8"))).toBe("member_unknown");
  });

  test("to transfer leadership returns the new leader's id", async () => {
    const transferred = outcome(changes.transfer("3"));
    await turnOfLoop();
    expect(leader.transfers).toEqual(["3"]);
    leader.isLeader = false;
    leader.leaderId = "3";
    expect(await transferred).toBe("3");
  });

  test("to transfer leadership to a learner, an unknown member or a dead member fails", async () => {
    await outcome(changes.add("4", member("4", "t4", false)));
    expect(await outcome(changes.transfer("4"))).toBe("member_unknown");
    expect(await outcome(changes.transfer("8"))).toBe("member_unknown");
    expect(await outcome(changes.transfer("1"))).toBe("1");
    leader.dead.add("3");
    expect(await outcome(changes.transfer("3"))).toBe("transfer_failed");
    expect(leader.transfers).toEqual([]);
  });

  test("to transfer leadership without a target picks the most up-to-date live voter", async () => {
    leader.progress.set("2", { match: 90, awaitsSnapshot: false });
    leader.progress.set("3", { match: 95, awaitsSnapshot: false });
    expect(await outcome(changes.transfer(""))).toBe("transfer_failed");
    leader.dead.add("3");
    expect(await outcome(changes.transfer(""))).toBe("transfer_failed");
    expect(leader.transfers).toEqual(["3", "2"]);
    leader.dead.add("2");
    expect(await outcome(changes.transfer(""))).toBe("transfer_failed");
    expect(leader.transfers).toHaveLength(2);
  });

  test("to transfer leadership and wait makes only one attempt for a lagging target, and none for a dead target", async () => {
    leader.progress.set("3", { match: 1, awaitsSnapshot: false });
    leader.dead.add("2");
    expect(await outcome(changes.transfer("3", true))).toBe("transfer_failed");
    expect(await outcome(changes.transfer("2", true))).toBe("transfer_failed");
    expect(leader.transfers).toEqual(["3"]);
  });

  test("to transfer leadership to a learner and wait succeeds once the learner is promoted", async () => {
    await outcome(changes.add("4", member("4")));
    leader.progress.set("4", { match: 100, awaitsSnapshot: false });
    ticker.after(3_000, () => leader.changes.runMaintenance());
    ticker.after(4_000, () => Object.assign(leader, { isLeader: false, leaderId: "4" }));
    expect(await outcome(changes.transfer("4", true))).toBe("4");
    expect(leader.transfers).toEqual(["4"]);
  });

  test("waits while another change is in progress, and then succeeds", async () => {
    leader.isBusy = true;
    const added = outcome(changes.add("4", member("4")));
    for (let turn = 0; turn < 20; turn += 1) {
      ticker.tick();
      await turnOfLoop();
    }
    leader.isBusy = false;
    expect(await added).toBeUndefined();
    expect(leader.proposed).toHaveLength(1);
  });
});

test("a leadership transfer counts as done if another member becomes leader after the attempt failed", async () => {
  const former = new PlayedMember(peers, "1", "1", THREE);
  const next = new PlayedMember(peers, "2", "2", THREE);
  former.dead = new Set(["2", "3"]);
  ticker.after(1_000, () => Object.assign(former, { isLeader: false, leaderId: "2" }));
  expect(await outcome(former.changes.transfer("", true))).toBe("2");
  expect(next.transfers).toEqual([]);
});

describe("removing a member", () => {
  test.each<[string, readonly string[], readonly string[], string, string | undefined]>([
    ["three, all alive", THREE, [], "3", undefined],
    ["three, the removed one is dead", THREE, ["3"], "3", undefined],
    ["three, another one is dead", THREE, ["2"], "3", "quorum_at_risk"],
    ["two, the other one is dead", ["1", "2"], ["2"], "2", undefined],
    ["five, two others are dead", ["1", "2", "3", "4", "5"], ["2", "4"], "3", "quorum_at_risk"],
    ["five, one other is dead", ["1", "2", "3", "4", "5"], ["2"], "3", undefined],
    ["the last one", ["1"], [], "1", "quorum_at_risk"],
  ])("is refused only if it endangers the quorum (voters: %s)", async (_what, voters, dead, id, code) => {
    const leader = new PlayedMember(peers, "1", "1", voters);
    leader.dead = new Set(dead);
    expect(await outcome(leader.changes.remove(id))).toBe(code);
  });

  test("is allowed for a learner even while a voter is dead", async () => {
    const leader = new PlayedMember(peers, "1", "1", THREE);
    await outcome(leader.changes.add("4", member("4")));
    leader.dead = new Set(["2"]);
    expect(await outcome(leader.changes.remove("4"))).toBeUndefined();
  });
});

describe("a leader that is asked to remove itself", () => {
  test("transfers leadership first, and the next leader removes it", async () => {
    const leader = new PlayedMember(peers, "1", "1", THREE);
    const next = new PlayedMember(peers, "2", "1", THREE);
    const removed = outcome(leader.changes.remove("1"));
    await turnOfLoop();
    expect(leader.transfers).toEqual(["2"]);
    leader.isLeader = false;
    leader.leaderId = "2";
    next.isLeader = true;
    next.leaderId = "2";
    expect(await removed).toBeUndefined();
    expect(leader.proposed).toEqual([]);
    expect(next.proposed).toEqual([
      { kind: "remove", id: "1", member: null },
      { kind: "update", id: "2", member: next.membership.roster.members["2"] },
    ]);
  });

  test("fails with transfer_failed when no member takes over", async () => {
    const leader = new PlayedMember(peers, "1", "1", THREE);
    expect(await outcome(leader.changes.remove("1"))).toBe("transfer_failed");
    expect(leader.proposed).toEqual([]);
  });
});

describe("a proposed membership change", () => {
  test("is retried at the next leader if a leader change loses the proposal", async () => {
    const former = new PlayedMember(peers, "1", "1", THREE);
    const next = new PlayedMember(peers, "2", "1", THREE);
    former.isQuick = false;
    const added = outcome(former.changes.add("4", member("4")));
    await turnOfLoop();
    expect(former.proposed).toHaveLength(1);
    former.isLeader = false;
    former.leaderId = "2";
    next.isLeader = true;
    next.leaderId = "2";
    // The new leader wrote a different entry at that index.
    former.apply(null, 101);
    expect(await added).toBeUndefined();
    expect(next.proposed).toHaveLength(1);
  });

  test.each<[string, MembershipChange]>([
    ["another change", { kind: "remove", id: "3", member: null }],
    ["the same change for another node", { kind: "add-learner", id: "5", member: member("5") }],
  ])("is proposed again when its index is taken by %s", async (_what, other) => {
    const leader = new PlayedMember(peers, "1", "1", THREE);
    leader.isQuick = false;
    const added = outcome(leader.changes.add("4", member("4")));
    await turnOfLoop();
    leader.isQuick = true;
    leader.apply(other, 101);
    expect(await added).toBeUndefined();
    expect(leader.proposed).toHaveLength(2);
  });

  test("completes when its own entry is applied, and not at an earlier entry", async () => {
    const leader = new PlayedMember(peers, "1", "1", THREE);
    leader.isQuick = false;
    let isDone = false;
    void leader.changes.add("4", member("4")).then(() => {
      isDone = true;
    });
    await turnOfLoop();
    leader.apply({ kind: "update", id: "3", member: member("3") }, 100);
    await turnOfLoop();
    expect(isDone).toBe(false);
    leader.apply(leader.proposed[0]!, 101);
    await turnOfLoop();
    expect(isDone).toBe(true);
    expect(ticker.pending).toBe(0);
  });

  test("fails with no_leader after ten seconds without a leader", async () => {
    const node = new PlayedMember(peers, "2", "", THREE);
    expect(await outcome(node.changes.add("4", member("4")))).toBe("no_leader");
    expect(ticker.monotonicMs()).toBeGreaterThanOrEqual(10_000);
    expect(ticker.pending).toBe(0);
  });
});

test("a voter's id cannot be added again, even if an old log has no member record for that voter", async () => {
  const leader = new PlayedMember(peers, "1", "1", ["1"], { clusterId: "", members: {}, removed: [] });
  expect(await outcome(leader.changes.add("1", member("1")))).toBe("member_exists");
  expect(leader.proposed).toEqual([]);
});

test.each<unknown>([undefined, null, 3, "", "0", "__proto__", ["3"], {}, { toString: 1 }])(
  "a transfer fails with call_failed when the response has the invalid leader id %j",
  async (leaderId) => {
    peers.join("1").handle("transfer", async () => ({ params: { leaderId } }));
    const { changes } = new PlayedMember(peers, "2", "1", THREE);
    expect(await outcome(changes.transfer("3"))).toBe("call_failed");
  },
);

test.each<object>([{ peer: {} }, { peer: { toString: 1 } }, { peer: 7 }, { tag: ["t5"] }, { tag: true }])(
  "a request to add a node with the invalid field %j is refused",
  async (what) => {
    const leader = new PlayedMember(peers, "1", "1", THREE);
    const params = { id: "5", ...member("5"), ...what };
    const asked = peers.join("2").call("1", "member-add", params, { timeoutMs: 100 });
    await expect(asked).rejects.toMatchObject({
      code: "call_failed",
      message: expect.stringContaining("not text"),
    });
    expect(leader.proposed).toEqual([]);
  },
);
