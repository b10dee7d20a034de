/** Tests our patches to the consensus engine. The patches replace engine internals, so they fit only one engine version. */
import { readFileSync } from "node:fs";
import { expect, test, vi } from "vitest";
import {
  EMPTY_CONF_STATE,
  EMPTY_HARD_STATE,
  MSG_APPEND_RESPONSE,
  type RaftEntry,
} from "../../../../cluster/base/types.ts";
import { createEngine, LogStorage, StateLeader } from "../../../../cluster/engine/patches/engine.ts";
import { eventually } from "../../../support/eventually.ts";

import { entriesOf, FULL_APPEND, Member, MIB, removalOf, SMALL } from "./member.ts";

test("the installed engine is the version that the patches were written for", () => {
  const manifest = (path: string) =>
    JSON.parse(readFileSync(new URL(`../../../../${path}`, import.meta.url), "utf8"));
  const { dependencies, devDependencies } = manifest("package.json");
  expect({ ...dependencies, ...devDependencies }["@coaty/consensus.raft"]).toBe("1.0.0");
  expect(manifest("node_modules/@coaty/consensus.raft/package.json").version).toBe("1.0.0");
});

test("a follower applies six 1 MiB appends of tiny entries in order, after an older entry from its stored log", async () => {
  const follower = await Member.start(entriesOf(2, 1));
  const last = 2 + 6 * FULL_APPEND;
  for (let index = 2; index < last; index += FULL_APPEND)
    follower.hear({ index, entries: entriesOf(index + 1, FULL_APPEND), commit: last });
  const { committed, messages } = await follower.round();
  expect(committed).toHaveLength(last - 1);
  expect(committed.findIndex(({ index }, nth) => index !== nth + 2)).toBe(-1);
  expect(messages.at(-1)).toMatchObject({ index: last, reject: false });
});

test("applyBytesMax limits the total size of the entries applied per round, whether or not they are on disk yet", async () => {
  const follower = await Member.start(entriesOf(2, 3), { applyBytesMax: 2 * SMALL.length });
  const rounds: number[][] = [];
  for (const index of [4, 6, 8]) {
    follower.hear({ index, entries: entriesOf(index + 1, 2), commit: index + 2 });
    rounds.push((await follower.round()).committed.map(({ index }) => index));
  }
  expect(rounds).toEqual([
    [2, 3],
    [4, 5],
    [6, 7],
  ]);
  const other = await Member.start(entriesOf(2, 1), { applyBytesMax: 2 * SMALL.length });
  other.hear({ index: 2, entries: entriesOf(3, 3), commit: 5 });
  expect((await other.round()).committed.map(({ index }) => index)).toEqual([2, 3]);
});

test("the hard state and the soft state are copied only when they change", async () => {
  const { log } = await Member.start(entriesOf(2, 1));
  const storage = new LogStorage(log, EMPTY_HARD_STATE, { ...EMPTY_CONF_STATE, voters: ["1", "2"] });
  const ticks = { electionTicks: 10, heartbeatTicks: 1, inflightMessagesMax: 16 };
  const bytes = { messageBytesMax: MIB, applyBytesMax: MIB, uncommittedBytesMax: MIB };
  const { raft } = createEngine(
    { id: "1", random: () => 0, onWarning: vi.fn(), ...ticks, ...bytes },
    storage,
    1,
  );
  const [hard, soft] = [raft.hardState(), raft.softState()];
  expect(raft.hardState()).toBe(hard);
  expect(raft.softState()).toBe(soft);
  const changes = [{ term: 5 }, { vote: "2" }, { lead: "2" }, { state: StateLeader }];
  for (const change of changes) {
    const { term, vote, lead, state } = Object.assign(raft, change);
    expect(raft.hardState()).toMatchObject({ term, vote, commit: 1 });
    expect(raft.softState()).toMatchObject({ lead, raftState: state });
  }
  raft.raftLog.commitTo(2);
  expect(raft.hardState().commit).toBe(2);
  expect(hard).toMatchObject({ term: 0, vote: "", commit: 1 });
});

test("an append carries at most 8,192 entries", async () => {
  const leader = await Member.start(entriesOf(2, 20_000));
  expect(await leader.lead()).toEqual([8_192, 8_192, 20_001 - 2 * 8_192]);
});

test("appends and uncommitted proposals are measured by the bytes of their payloads", async () => {
  const data = new Uint8Array(100);
  const leader = await Member.start(entriesOf(2, 7, data), {
    messageBytesMax: 300,
    uncommittedBytesMax: 300,
  });
  expect(await leader.lead()).toEqual([3, 3, 2]);
  // A leader takes proposals once it has applied the entries of earlier terms.
  expect(leader.core.propose(data)).toBe(false);
  leader.hear({ kind: MSG_APPEND_RESPONSE, term: 2, index: leader.core.lastIndex });
  await leader.round();
  expect([1, 2, 3, 4].map(() => leader.core.propose(data))).toEqual([true, true, true, false]);
});

test.each([
  [0, 10],
  [0.5, 15],
  [0.99, 19],
])("the injected random number %d gives an election timeout of %i ticks", async (chance, expected) => {
  const { core } = await Member.start([], { random: () => chance });
  let ticks = 0;
  for (; core.status().role === "follower"; ticks += 1) core.tick();
  expect(ticks).toBe(expected);
});

test("a leader does not commit its own removal, however many entries come before it", async () => {
  const leader = await Member.start([...entriesOf(2, 10_000), removalOf("1", 10_002)]);
  await leader.lead();
  leader.hear({ kind: MSG_APPEND_RESPONSE, term: 2, index: 10_003 });
  expect([leader.core.mustHandOver, leader.core.status().commit]).toEqual([true, 1]);
});

test("entries that are not cached are loaded asynchronously, outside the engine's step", async () => {
  const leader = await Member.start(entriesOf(2, 5));
  await leader.lead();
  vi.spyOn(leader.log, "isCached").mockReturnValue(false);
  const { promise, resolve } = deferred<readonly RaftEntry[]>();
  const load = vi.spyOn(leader.log, "load").mockReturnValue(promise);
  leader.core.propose(SMALL);
  await leader.round();
  leader.hear({ kind: MSG_APPEND_RESPONSE, term: 2, index: 8, reject: true, rejectHint: 7 });
  expect(await leader.appends()).toEqual([]);
  expect(load.mock.calls).toEqual([[8, MIB]]);
  resolve(leader.log.entries(8, 9, MIB));
  await eventually(() => expect(leader.core.hasReady()).toBe(true));
  expect(await leader.appends()).toEqual([1]);
});

function deferred<Value>(): { promise: Promise<Value>; resolve: (value: Value) => void } {
  let resolve: (value: Value) => void = () => undefined;
  const promise = new Promise<Value>((given) => {
    resolve = given;
  });
  return { promise, resolve };
}
