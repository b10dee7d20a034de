/** Tests when a commit notice (an append without entries) is sent at once, delayed or dropped. */
import { beforeEach, expect, test } from "vitest";
import { EntryKind, type PeerMessage } from "../../../cluster/base/types.ts";
import { CommitNotices } from "../../../cluster/commit-notices.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const NOTICE: PeerMessage = {
  ...{ kind: 3, to: "2", from: "1", term: 2, logTerm: 2, index: 5, entries: [], commit: 5 },
  ...{ snapshot: null, reject: false, rejectHint: 0, context: "" },
};
const APPEND = {
  ...NOTICE,
  entries: [{ term: 2, index: 6, kind: EntryKind.Command, data: Buffer.from("a") }],
};

let clock: ManualClock;
let notices: CommitNotices;
let sent: PeerMessage[];

beforeEach(() => {
  clock = new ManualClock();
  notices = new CommitNotices(
    (message) => sent.push(message),
    (ms, task) => clock.after(ms, task),
  );
  publish(200, 0.5);
  sent = [];
});

/** Simulates publishes, and returns the number of commit notices that were not sent at once. */
function publish(count: number, gapMs: number): number {
  let waited = 0;
  sent = [];
  for (let i = 0; i < count; i += 1) {
    notices.send(NOTICE);
    if (sent.at(-1) !== NOTICE) waited += 1;
    clock.advance(gapMs);
    notices.send(APPEND);
  }
  return waited;
}

test("under steady publishing, the leader sends no separate commit notices, because appends carry the commit index", () => {
  publish(100, 0.5);
  clock.advance(10);
  expect(sent).toEqual(Array(100).fill(APPEND));
});

test("a delayed commit notice is sent after a millisecond, even if unrelated messages are sent meanwhile", () => {
  const others = [
    { ...NOTICE, kind: 8 },
    { ...APPEND, to: "3" },
  ];
  for (const message of [NOTICE, ...others]) notices.send(message);
  clock.advance(1);
  expect(sent).toEqual([...others, NOTICE]);
});

test("a second commit notice replaces the delayed one and is sent at once", () => {
  const later = { ...NOTICE, index: 6, commit: 6 };
  for (const message of [NOTICE, later]) notices.send(message);
  expect(sent).toEqual([later]);
});

test("with infrequent publishes, the leader sends every commit notice and delays under 1% of them", () => {
  expect(publish(5_000, 2)).toBeLessThan(50);
  expect(sent).toHaveLength(10_000);
});

test("a member that made a proposal gets its commit notices without delay", () => {
  notices.proposed("2");
  expect(publish(3, 0.5)).toBe(0);
});
