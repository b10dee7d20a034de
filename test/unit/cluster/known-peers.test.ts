/** Who is let in, and why the others are not. */
import { describe, expect, test } from "vitest";
import { EMPTY_ROSTER, type Roster } from "../../../cluster/base/types.js";
import { KnownPeers } from "../../../cluster/known-peers.js";
import type { PeerIdentity } from "../../../cluster/transport/handshake.js";

const member = (tag: string) => ({ peer: "h:1", tag, wantsVote: true });
const ROSTER: Roster = {
  clusterId: "c",
  members: { "1": member("t1"), "2": member("t2"), "3": member("") },
  removed: ["7"],
};

const hello = (id: string, tag = `t${id}`, clusterId = "c"): PeerIdentity => ({
  id,
  tag,
  clusterId,
  address: `h${id}:1`,
});

describe("a member of a group", () => {
  test.each<[string, PeerIdentity, string | null]>([
    ["a member", hello("2"), null],
    ["a member that knows no cluster yet", hello("2", "t2", ""), null],
    ["a member of another cluster", hello("2", "t2", "d"), "wrong_cluster"],
    ["a stranger of another cluster", hello("5", "t5", "d"), "wrong_cluster"],
    ["a member with another disk", hello("2", "other"), "member_wiped"],
    ["a member with another disk that knows no cluster", hello("2", "other", ""), "member_wiped"],
    ["one that was removed", hello("7"), "member_removed"],
    ["one that was removed, with a new disk", hello("7", "new", ""), "member_removed"],
    ["one that was added by an entry to come", hello("5"), null],
    ["one that nobody added, and that knows no cluster", hello("5", "t5", ""), "member_unknown"],
    ["a member whose tag is not known", hello("3", "whatever"), null],
  ])("takes %s", (_who, identity, refusal) => {
    expect(new KnownPeers(() => ROSTER).checkPeer(identity)).toBe(refusal);
  });

  test("takes the first tag that it meets for the member's, until one is written down", () => {
    let roster = ROSTER;
    const knownPeers = new KnownPeers(() => roster);
    knownPeers.meet(hello("3", "first"));
    expect(knownPeers.checkPeer(hello("3", "first"))).toBeNull();
    expect(knownPeers.checkPeer(hello("3", "second"))).toBe("member_wiped");
    roster = { ...ROSTER, members: { ...ROSTER.members, "3": member("second") } };
    expect(knownPeers.checkPeer(hello("3", "first"))).toBe("member_wiped");
    expect(knownPeers.checkPeer(hello("3", "second"))).toBeNull();
  });

  test("takes who it was told of before the membership says so", () => {
    const knownPeers = new KnownPeers(() => ROSTER);
    knownPeers.expect(new Map([["5", "h5:1"]]));
    expect(knownPeers.checkPeer(hello("5", "t5", ""))).toBeNull();
    expect(knownPeers.checkPeer(hello("6", "t6", ""))).toBe("member_unknown");
  });
});

test("who knows no group yet takes anybody", () => {
  const knownPeers = new KnownPeers(() => EMPTY_ROSTER);
  expect(knownPeers.checkPeer(hello("4", "t", "some"))).toBeNull();
});

test("remembers what was said last by those that were met", () => {
  const knownPeers = new KnownPeers(() => ROSTER);
  expect(knownPeers.get("2")).toBeUndefined();
  knownPeers.meet(hello("2"));
  knownPeers.meet({ ...hello("2"), address: "moved:2" });
  expect(knownPeers.get("2")).toEqual({ peer: "moved:2", tag: "t2" });
});

describe("who is dialled", () => {
  const members = new Map([
    ["1", "h:1"],
    ["2", "h:2"],
  ]);

  test("also those who are not in the membership yet, until they are in it or were removed", () => {
    let roster = ROSTER;
    const knownPeers = new KnownPeers(() => roster);
    knownPeers.expect(new Map([["6", "h6:1"]]));
    knownPeers.meet(hello("5"));
    const dialled = [...members].map(([id, address]) => [id, [address]]);
    expect([...knownPeers.reachable(members)]).toEqual([["5", ["h5:1"]], ...dialled]);
    roster = { ...ROSTER, removed: ["7", "5"] };
    expect([...knownPeers.reachable(members)]).toEqual(dialled);
  });

  test("a member wherever it may be: where it said, where others say, where the roster does", () => {
    const knownPeers = new KnownPeers(() => ROSTER);
    knownPeers.expect(new Map([["2", "told:2"]]));
    expect(knownPeers.reachable(members).get("2")).toEqual(["told:2", "h:2"]);
    knownPeers.meet({ ...hello("2"), address: "moved:2" });
    expect(knownPeers.reachable(members).get("2")).toEqual(["moved:2", "told:2", "h:2"]);
    knownPeers.expect(new Map([["2", "moved:2"]]));
    expect(knownPeers.reachable(members).get("2")).toEqual(["moved:2", "h:2"]);
    expect(knownPeers.reachable(members).get("1")).toEqual(["h:1"]);
  });

  test("a member that never had an address nowhere, until it says where it is", () => {
    const knownPeers = new KnownPeers(() => ROSTER);
    expect(knownPeers.reachable(new Map([["1", ""]])).get("1")).toEqual([]);
    knownPeers.meet(hello("1"));
    expect(knownPeers.reachable(new Map([["1", ""]])).get("1")).toEqual(["h1:1"]);
  });

  test("those whom a newcomer was told of, and whoever comes besides", () => {
    const knownPeers = new KnownPeers(() => EMPTY_ROSTER);
    knownPeers.expect(new Map([["6", "h6:1"]]));
    knownPeers.meet(hello("5"));
    expect([...knownPeers.reachable(new Map())]).toEqual([
      ["6", ["h6:1"]],
      ["5", ["h5:1"]],
    ]);
  });
});
