/** Tests from which index the other members still need the leader's log. */
import { expect, test } from "vitest";
import type { MemberProgress } from "../../../cluster/engine/patches/engine-state.ts";
import type { CoreStatus } from "../../../cluster/engine/raft-core.ts";
import { neededFrom } from "../../../cluster/snapshot-keeper.ts";

const at = (match: number, awaitsSnapshot = false): MemberProgress => ({ match, awaitsSnapshot });

test.each<[string, Record<string, MemberProgress>, readonly string[], number | null, number | null]>([
  ["is null without other members", { "1": at(90) }, [], null, null],
  ["follows the slowest live member", { "1": at(90), "2": at(70), "3": at(80) }, ["2", "3"], null, 71],
  ["ignores a dead member", { "1": at(90), "2": at(70), "3": at(80) }, ["3"], null, 81],
  [
    "ignores a member that awaits a snapshot",
    { "1": at(90), "2": at(70, true), "3": at(80) },
    ["2", "3"],
    null,
    81,
  ],
  [
    "covers the entries after a snapshot in transfer",
    { "1": at(90), "2": at(70, true), "3": at(80) },
    ["2", "3"],
    75,
    75,
  ],
  ["ignores a member with unknown progress", { "1": at(90), "2": at(0), "3": at(80) }, ["2", "3"], null, 81],
  ["follows a snapshot transfer even without live members", { "1": at(90), "2": at(0) }, [], 60, 60],
  ["ignores the leader's own progress", { "1": at(10), "2": at(20) }, ["1", "2"], null, 21],
])(
  "the part of the log that the leader keeps for other members %s",
  (_what, members, alive, ofTransfers, expected) => {
    const status: CoreStatus = {
      role: "leader",
      leaderId: "1",
      term: 1,
      commit: 90,
      applied: 90,
      progress: new Map(Object.entries(members)),
      isTransferring: false,
    };
    const isAlive = (id: string): boolean => alive.includes(id);
    expect(neededFrom({ id: "1", status, isAlive, ofTransfers })).toBe(expected);
    expect(
      neededFrom({ id: "1", status: { ...status, role: "follower" }, isAlive, ofTransfers }),
      "a follower",
    ).toBe(null);
  },
);
