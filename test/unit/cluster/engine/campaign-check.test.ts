/** Tests how a member looks for pending membership changes in its log, before and after an election. */
import { expect, test, vi } from "vitest";
import { pb } from "../../../../cluster/engine/patches/engine.ts";

import { entriesOf, Member, MIB, removalOf } from "./member.ts";

function timeOut({ core }: Member): string {
  for (let tick = 0; tick < 30; tick += 1) core.tick();
  return core.status().role;
}

test("a member with 300 MiB of unapplied entries starts an election without reading them", async () => {
  const member = await Member.start(entriesOf(2, 300, new Uint8Array(MIB)));
  member.hear({ index: 301, commit: 301 });
  const read = vi.spyOn(member.log, "entries");
  expect(timeOut(member)).toBe("candidate");
  expect(read.mock.calls).toEqual([]);
});

test("a new leader reads only the membership changes among its uncommitted entries", async () => {
  const member = await Member.start([...entriesOf(2, 300), removalOf("1", 302)]);
  const read = vi.spyOn(member.log, "entries");
  member.core.campaign();
  member.hear({ kind: pb.MessageType.MsgPreVoteResp, term: 2 });
  member.hear({ kind: pb.MessageType.MsgVoteResp, term: 2 });
  expect(member.core.mustHandOver).toBe(true);
  expect(read.mock.calls.map(([lo, hi]) => [lo, hi])).toEqual([[302, 303]]);
});

const change = [removalOf("2", 2)];
const replacement = entriesOf(2, 1).map((entry) => ({ ...entry, term: 2 }));

test.each([
  ["stored and committed", "follower", change, { index: 2, commit: 2 }],
  ["unwritten and committed", "follower", [], { index: 1, entries: change, commit: 2 }],
  ["stored and uncommitted", "candidate", change, { index: 2, commit: 1 }],
  ["unwritten and uncommitted", "candidate", [], { index: 1, entries: change, commit: 1 }],
  ["being overwritten", "candidate", change, { term: 2, index: 1, entries: replacement, commit: 2 }],
])(
  "with a membership change that is %s, a member whose election timer expires is a %s",
  async (_, role, stored, append) => {
    const member = await Member.start(stored);
    member.hear(append);
    expect(timeOut(member)).toBe(role);
  },
);
