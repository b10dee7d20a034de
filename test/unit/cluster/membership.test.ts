/** Tests looking up the membership at a log index, across changes and compaction. */
import { describe, expect, test } from "vitest";
import { EMPTY_CONF_STATE, type Roster, type RosterMember } from "../../../cluster/base/types.ts";
import { RaftMembership } from "../../../cluster/membership.ts";

const of = (...voters: string[]) => ({ ...EMPTY_CONF_STATE, voters });

describe("Membership", () => {
  test("returns the membership that applied at each index", () => {
    const membership = new RaftMembership();
    membership.reset(1, of("1"));
    membership.changed(10, of("1", "2"));
    membership.changed(20, of("1", "2", "3"));
    expect(membership.asOf(1)).toEqual(of("1"));
    expect(membership.asOf(9)).toEqual(of("1"));
    expect(membership.asOf(10)).toEqual(of("1", "2"));
    expect(membership.asOf(25)).toEqual(of("1", "2", "3"));
    expect(membership.current).toEqual(of("1", "2", "3"));
  });

  test("adopts a snapshot's member list and voters, and applies later changes to them", () => {
    const member = (tag: string) => ({ peer: "", tag, wantsVote: true });
    const founding = { clusterId: "c", members: { "1": member("") }, removed: [] };
    const later = { clusterId: "c", members: { "1": member("a"), "2": member("b") }, removed: ["3"] };
    const membership = new RaftMembership();
    membership.reset(1, { ...of("1"), roster: founding });
    membership.changed(10, { ...of("1", "2"), roster: later });
    expect(membership.roster).toEqual(later);
    membership.changed(11, of("1", "2"));
    expect(membership.roster).toEqual(later);
    membership.changed(12, of("1"), { kind: "remove", id: "2", member: null });
    expect(membership.roster.removed).toEqual(["3", "2"]);
    expect(membership.asOf(1).roster).toEqual(founding);
  });

  test("still knows the membership from an index onwards after forgetting the earlier history", () => {
    const membership = new RaftMembership();
    membership.reset(1, of("1"));
    membership.changed(10, of("1", "2"));
    membership.changed(20, of("1", "2", "3"));
    membership.forgetBefore(15);
    expect(membership.asOf(15)).toEqual(of("1", "2"));
    expect(membership.asOf(20)).toEqual(of("1", "2", "3"));
    expect(() => membership.asOf(14)).toThrow("not known any more");
  });

  test("refuses a change whose index does not increase", () => {
    const membership = new RaftMembership();
    membership.reset(5, of("1"));
    expect(() => membership.changed(5, of("1", "2"))).toThrow("go forward");
  });

  test.each([
    [of("1"), true],
    [of("2"), false],
    [of("1", "2"), false],
    [{ ...of("1"), votersOutgoing: ["1", "2"] }, false],
  ])("reports whether node 1 is the only voter in %o", (confState, alone) => {
    const membership = new RaftMembership();
    membership.reset(1, confState);
    expect(membership.isOnlyVoter("1")).toBe(alone);
  });

  describe("with a list of member records", () => {
    const member = (peer: string, tag = ""): RosterMember => ({ peer, tag, wantsVote: true });
    const roster: Roster = { clusterId: "c", members: { "1": member("a:1", "t1") }, removed: [] };
    const founded = (): RaftMembership => {
      const membership = new RaftMembership();
      membership.reset(1, { ...of("1"), roster });
      return membership;
    };

    test("records an added member's address and the index at which it was added", () => {
      const membership = founded();
      const votes = { ...of("1"), learners: ["2"] };
      membership.changed(10, votes, { kind: "add-learner", id: "2", member: member("b:2", "t2") });
      expect(membership.current).toEqual({
        ...votes,
        roster: { ...roster, members: { ...roster.members, "2": member("b:2", "t2") } },
      });
      expect(membership.addresses()).toEqual(
        new Map([
          ["1", "a:1"],
          ["2", "b:2"],
        ]),
      );
      expect([membership.addedAt("1"), membership.addedAt("2")]).toEqual([0, 10]);
      expect([membership.includes("2"), membership.includes("3")]).toEqual([true, false]);
      expect(membership.asOf(9).roster).toEqual(roster);
      membership.reset(20, membership.current);
      expect(membership.addedAt("2")).toBe(0);
    });

    test("remembers a removed id across later changes", () => {
      const membership = founded();
      membership.changed(10, of("1", "2"), { kind: "add-learner", id: "2", member: member("b:2") });
      membership.changed(11, of("1"), { kind: "remove", id: "2", member: null });
      membership.changed(12, of("1", "3"), { kind: "add-learner", id: "3", member: member("c:3") });
      expect(membership.roster.removed).toEqual(["2"]);
      expect(Object.keys(membership.roster.members)).toEqual(["1", "3"]);
      expect(membership.addresses().has("2")).toBe(false);
    });

    test("applies an update to a member's record without changing the voters", () => {
      const membership = founded();
      membership.changed(10, of("1"), { kind: "update", id: "1", member: member("a:9", "t1") });
      expect(membership.current.voters).toEqual(["1"]);
      expect(membership.roster.members["1"]).toEqual(member("a:9", "t1"));
      expect(membership.addedAt("1")).toBe(0);
    });

    test("keeps the list when a change has no member data, as other releases may write", () => {
      const membership = founded();
      membership.changed(10, of("1", "2"));
      expect(membership.roster).toEqual(roster);
      membership.changed(11, of("1", "2"), { kind: "update", id: "1", member: null });
      expect(membership.roster).toEqual(roster);
    });

    test("adopts a later snapshot's list, including its removed ids", () => {
      const membership = founded();
      const later: Roster = {
        clusterId: "c",
        members: { "1": member("a:1", "t1"), "3": member("c:3", "t3") },
        removed: ["2"],
      };
      membership.changed(50, { ...of("1", "3"), roster: later });
      expect(membership.roster).toEqual(later);
      membership.changed(60, of("1"), { kind: "remove", id: "3", member: null });
      expect(membership.roster.removed).toEqual(["2", "3"]);
    });

    test("gives an empty address for a voter that is not in the list", () => {
      const membership = new RaftMembership();
      membership.reset(1, of("1"));
      expect(membership.addresses()).toEqual(new Map([["1", ""]]));
      expect(membership.roster).toEqual({ clusterId: "", members: {}, removed: [] });
    });
  });
});
