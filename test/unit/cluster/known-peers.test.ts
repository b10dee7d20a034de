/** Tests which peers are admitted, and the reason given for each refusal. */
import { describe, expect, test } from "vitest";
import { EMPTY_ROSTER, type Roster } from "../../../cluster/base/types.ts";
import { KnownPeers } from "../../../cluster/known-peers.ts";
import type { PeerIdentity } from "../../../cluster/transport/handshake.ts";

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
    ["a non-member of another cluster", hello("5", "t5", "d"), "wrong_cluster"],
    ["a member with another disk", hello("2", "other"), "member_wiped"],
    ["a member with another disk that knows no cluster", hello("2", "other", ""), "member_wiped"],
    ["a removed member", hello("7"), "member_removed"],
    ["a removed member with a new disk", hello("7", "new", ""), "member_removed"],
    ["a node added by an entry that has not arrived yet", hello("5"), null],
    ["a node that was never added and has no cluster id", hello("5", "t5", ""), "member_unknown"],
    ["a member whose tag is not known", hello("3", "whatever"), null],
  ])(
    "admits a valid peer, and refuses any other with a specific error code: %s",
    (_who, identity, refusal) => {
      expect(new KnownPeers(() => ROSTER).checkPeer(identity)).toBe(refusal);
    },
  );

  test("trusts the first data directory id that a peer presents, until the member list records one", () => {
    let roster = ROSTER;
    const knownPeers = new KnownPeers(() => roster);
    knownPeers.meet(hello("3", "first"));
    expect(knownPeers.checkPeer(hello("3", "first"))).toBeNull();
    expect(knownPeers.checkPeer(hello("3", "second"))).toBe("member_wiped");
    roster = { ...ROSTER, members: { ...ROSTER.members, "3": member("second") } };
    expect(knownPeers.checkPeer(hello("3", "first"))).toBe("member_wiped");
    expect(knownPeers.checkPeer(hello("3", "second"))).toBeNull();
  });

  test("admits an expected peer before the membership includes it", () => {
    const knownPeers = new KnownPeers(() => ROSTER);
    knownPeers.expect(new Map([["5", "h5:1"]]));
    expect(knownPeers.checkPeer(hello("5", "t5", ""))).toBeNull();
    expect(knownPeers.checkPeer(hello("6", "t6", ""))).toBe("member_unknown");
  });
});

test("a node with an empty member list admits any peer", () => {
  const knownPeers = new KnownPeers(() => EMPTY_ROSTER);
  expect(knownPeers.checkPeer(hello("4", "t", "some"))).toBeNull();
});

test("a node remembers the address and data directory id from each peer's latest handshake", () => {
  const knownPeers = new KnownPeers(() => ROSTER);
  expect(knownPeers.get("2")).toBeUndefined();
  knownPeers.meet(hello("2"));
  knownPeers.meet({ ...hello("2"), address: "moved:2" });
  expect(knownPeers.get("2")).toEqual({ peer: "moved:2", tag: "t2" });
});

describe("the addresses to dial", () => {
  const members = new Map([
    ["1", "h:1"],
    ["2", "h:2"],
  ]);

  test("include a connected peer that is not a member yet, until it is removed", () => {
    let roster = ROSTER;
    const knownPeers = new KnownPeers(() => roster);
    knownPeers.expect(new Map([["6", "h6:1"]]));
    knownPeers.meet(hello("5"));
    const dialled = [...members].map(([id, address]) => [id, [address]]);
    expect([...knownPeers.reachable(members)]).toEqual([["5", ["h5:1"]], ...dialled]);
    roster = { ...ROSTER, removed: ["7", "5"] };
    expect([...knownPeers.reachable(members)]).toEqual(dialled);
  });

  test("for a member start with its own advertised address, then the one that peers report, then the recorded one", () => {
    const knownPeers = new KnownPeers(() => ROSTER);
    knownPeers.expect(new Map([["2", "told:2"]]));
    expect(knownPeers.reachable(members).get("2")).toEqual(["told:2", "h:2"]);
    knownPeers.meet({ ...hello("2"), address: "moved:2" });
    expect(knownPeers.reachable(members).get("2")).toEqual(["moved:2", "told:2", "h:2"]);
    knownPeers.expect(new Map([["2", "moved:2"]]));
    expect(knownPeers.reachable(members).get("2")).toEqual(["moved:2", "h:2"]);
    expect(knownPeers.reachable(members).get("1")).toEqual(["h:1"]);
  });

  test("for a member without an address are empty until it advertises one", () => {
    const knownPeers = new KnownPeers(() => ROSTER);
    expect(knownPeers.reachable(new Map([["1", ""]])).get("1")).toEqual([]);
    knownPeers.meet(hello("1"));
    expect(knownPeers.reachable(new Map([["1", ""]])).get("1")).toEqual(["h1:1"]);
  });

  test("for a joining node include its initial contacts and any peer that connects", () => {
    const knownPeers = new KnownPeers(() => EMPTY_ROSTER);
    knownPeers.expect(new Map([["6", "h6:1"]]));
    knownPeers.meet(hello("5"));
    expect([...knownPeers.reachable(new Map())]).toEqual([
      ["6", ["h6:1"]],
      ["5", ["h5:1"]],
    ]);
  });
});
