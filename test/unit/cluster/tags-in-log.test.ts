/** Tests that a restarting node reads members' data directory ids (tags) from its log, including uncommitted entries. */
import { expect, test } from "vitest";
import {
  EMPTY_CONF_STATE,
  EntryKind,
  type MembershipChange,
  type RaftEntry,
} from "../../../cluster/base/types.ts";
import { tagsInLog } from "../../../cluster/restart.ts";
import { MemoryLog } from "../../support/memory-log.ts";

const member = (tag: string) => ({ peer: `host-${tag}:7000`, tag, wantsVote: true });

function changing(index: number, change: MembershipChange): RaftEntry {
  const data = Buffer.from(JSON.stringify({ transition: 0, changes: [], context: JSON.stringify(change) }));
  return { term: 2, index, kind: EntryKind.ConfChange, data };
}

async function logOf(...entries: RaftEntry[]): Promise<MemoryLog> {
  const log = new MemoryLog();
  await log.open();
  const snapshot = { index: 1, term: 1, confState: EMPTY_CONF_STATE };
  await log.append({ entries: [], hardState: { term: 1, vote: "", commit: 1 }, snapshot });
  await log.append({ entries });
  return log;
}

const rosterOf = (...tags: string[]) => ({
  clusterId: "c",
  members: Object.fromEntries(tags.map((tag, i) => [String(i + 1), member(tag)])),
  removed: [],
});

const UPDATES = [
  { term: 2, index: 2, kind: EntryKind.Command, data: new Uint8Array(0) },
  changing(3, { kind: "update", id: "1", member: member("a") }),
  changing(4, { kind: "update", id: "2", member: member("b") }),
  changing(5, { kind: "remove", id: "3", member: null }),
  { term: 2, index: 6, kind: EntryKind.ConfChange, data: Buffer.from('{"transition":0,"changes":[]}') },
  changing(7, { kind: "update", id: "2", member: member("later") }),
];

test("a scan of the log finds each member's latest data directory id, even in uncommitted entries", async () => {
  const tags = tagsInLog(await logOf(...UPDATES), 1, rosterOf("", "", ""));
  expect([...tags].map(([id, { tag, peer }]) => [id, tag, peer])).toEqual([
    ["1", "a", "host-a:7000"],
    ["2", "later", "host-later:7000"],
  ]);
});

test("the scan for data directory ids skips entries that the current membership already reflects", async () => {
  const tags = tagsInLog(await logOf(...UPDATES), 4, rosterOf("a", "b", ""));
  expect([...tags.keys()]).toEqual(["2"]);
});

test("the scan for data directory ids returns nothing when every member's id is already known", async () => {
  expect(tagsInLog(await logOf(...UPDATES), 1, rosterOf("a", "b", "c")).size).toBe(0);
});
