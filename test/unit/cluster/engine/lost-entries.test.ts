import { expect, test } from "vitest";
import { MSG_HEARTBEAT, MSG_VOTE } from "../../../../cluster/base/types.ts";
import { entriesOf, Member } from "./member.ts";

const OF_TERM_2 = entriesOf(3, 1).map((entry) => ({ ...entry, term: 2 }));

async function committedThrough4() {
  const member = await Member.start(entriesOf(2, 3));
  member.hear({ index: 4, commit: 4 });
  await member.round();
  return member;
}

test("a heartbeat commits entries only if the log ends in the leader's term", async () => {
  const member = await Member.start(entriesOf(2, 3));
  member.hear({ kind: MSG_HEARTBEAT, term: 1, commit: 2 });
  member.hear({ kind: MSG_HEARTBEAT, term: 2, commit: 4 });
  expect(member.core.status()).toMatchObject({ term: 2, commit: 2 });
});

test("a follower does not acknowledge an append that conflicts with its committed entries, and fails with log_diverged if the leader commits it", async () => {
  const member = await committedThrough4();
  member.hear({ term: 2, index: 2, entries: OF_TERM_2, commit: 2 });
  expect(member.core.hasReady()).toBe(false);
  expect(() => member.hear({ term: 2, index: 2, entries: OF_TERM_2, commit: 3 })).toThrow(
    expect.objectContaining({ code: "log_diverged", message: expect.stringContaining("from 3 to 4") }),
  );
});

test("an append that repeats committed entries is acknowledged", async () => {
  const member = await committedThrough4();
  member.hear({ term: 2, index: 2, entries: entriesOf(3, 1), commit: 4 });
  expect((await member.round()).messages).toMatchObject([{ index: 4, reject: false }]);
});

test("a member that abstains from voting does not start an election", async () => {
  const member = await Member.start([], { isAbstaining: () => true });
  for (let tick = 0; tick < 30; tick += 1) member.core.tick();
  expect(member.core.status().role).toBe("follower");
});

test("a member that has given up its vote for a term rejects that term's candidates", async () => {
  const member = await Member.start([]);
  member.core.giveUpVoteIn(5);
  member.hear({ kind: MSG_VOTE, term: 5, index: 9 });
  expect(member.core.hasSavedVoteIn(5)).toBe(false);
  expect((await member.round()).messages).toMatchObject([{ reject: true }]);
  expect(member.core.hasSavedVoteIn(5)).toBe(true);
});
