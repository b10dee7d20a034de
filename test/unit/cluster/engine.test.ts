/** Each correction of the consensus engine, over the real engine. They replace its inner parts, so they hold for one version only. */
import { readFileSync } from "node:fs";
import { expect, test, vi } from "vitest";
import {
  EMPTY_CONF_STATE,
  EntryKind,
  MSG_APPEND,
  MSG_APPEND_RESPONSE,
  type PeerMessage,
  type RaftEntry,
} from "../../../cluster/base/types.js";
import { fromEngineEntry, pb, toEngineChange } from "../../../cluster/engine.js";
import { type CoreOptions, type CoreReady, RaftCore } from "../../../cluster/raft-core.js";
import { eventually } from "../../support/eventually.js";
import { emptyLogImage, MemoryLog } from "../../support/memory-log.js";

const MIB = 1024 * 1024;
/** The shortest envelope has 33 bytes. Releases without a bound on entries fill an append of 1 MiB with this many. */
const SMALL = new Uint8Array(33);
const FULL_APPEND = Math.floor(MIB / SMALL.length);

function entriesOf(first: number, count: number, data = SMALL): RaftEntry[] {
  return Array.from({ length: count }, (_, nth) => ({
    term: 1,
    index: first + nth,
    kind: EntryKind.Command,
    data,
  }));
}

/** Member 1 of two, whose log has `entries` after index 1. */
class Member {
  readonly log = new MemoryLog(emptyLogImage());
  readonly core: RaftCore;

  constructor(options: Partial<CoreOptions>) {
    const onBroken = (error: unknown): never => {
      throw error;
    };
    this.core = new RaftCore({
      ...{ id: "1", group: 0, log: this.log, transport: { send: vi.fn() }, random: () => 0 },
      ...{ onWarning: vi.fn(), onBroken, onInput: vi.fn(), electionTicks: 10, heartbeatTicks: 1 },
      ...{ inflightMessagesMax: 16, messageBytesMax: MIB, applyBytesMax: 16 * MIB, uncommittedBytesMax: MIB },
      ...options,
    });
  }

  static async start(entries: RaftEntry[], options: Partial<CoreOptions> = {}): Promise<Member> {
    const member = new Member(options);
    const confState = { ...EMPTY_CONF_STATE, voters: ["1", "2"] };
    const hardState = { term: 1, vote: "", commit: 1 };
    await member.log.open();
    await member.log.append({ entries, hardState, snapshot: { index: 1, term: 1, confState } });
    member.core.load(hardState, confState, 1);
    member.core.open();
    return member;
  }

  hear(message: Partial<PeerMessage>): void {
    this.core.receive({
      ...{ kind: MSG_APPEND, to: "1", from: "2", term: 1, logTerm: 1, index: 0, entries: [], commit: 0 },
      ...{ snapshot: null, reject: false, rejectHint: 0, context: "", ...message },
    });
  }

  async round(): Promise<CoreReady> {
    const ready = this.core.ready();
    await this.log.append({ entries: ready.entries });
    this.core.advance();
    return ready;
  }

  /** Wins term 2 and finds that the other member has only index 1. Returns the number of entries in each append that follows. */
  async lead(): Promise<number[]> {
    const last = this.log.lastIndex();
    this.core.campaign();
    this.hear({ kind: pb.MessageType.MsgPreVoteResp, term: 2 });
    this.hear({ kind: pb.MessageType.MsgVoteResp, term: 2 });
    await this.round();
    this.hear({ kind: MSG_APPEND_RESPONSE, term: 2, index: last, reject: true, rejectHint: 1 });
    const probe = await this.appends();
    this.hear({ kind: MSG_APPEND_RESPONSE, term: 2, index: 1 + probe[0]! });
    return [...probe, ...(await this.appends())];
  }

  async appends(): Promise<number[]> {
    const { messages } = await this.round();
    return messages.map(({ entries }) => entries.length).filter((count) => count > 0);
  }
}

test("the engine is the version that these corrections were made for", () => {
  const manifest = (path: string) =>
    JSON.parse(readFileSync(new URL(`../../../${path}`, import.meta.url), "utf8"));
  const { dependencies, devDependencies } = manifest("package.json");
  expect({ ...dependencies, ...devDependencies }["@coaty/consensus.raft"]).toBe("1.0.0");
  expect(manifest("node_modules/@coaty/consensus.raft/package.json").version).toBe("1.0.0");
});

test("a follower applies six full appends of small entries that wait behind an unapplied stored one", async () => {
  const follower = await Member.start(entriesOf(2, 1));
  const last = 2 + 6 * FULL_APPEND;
  for (let index = 2; index < last; index += FULL_APPEND)
    follower.hear({ index, entries: entriesOf(index + 1, FULL_APPEND), commit: last });
  const { committed, messages } = await follower.round();
  expect(committed).toHaveLength(last - 1);
  expect(committed.findIndex(({ index }, nth) => index !== nth + 2)).toBe(-1);
  expect(messages.at(-1)).toMatchObject({ index: last, reject: false });
});

test("the bytes of a round bound stored and unwritten entries together", async () => {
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

test("an append has a bounded number of entries", async () => {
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
])("the given random number %d makes an election timeout of %i ticks", async (chance, expected) => {
  const { core } = await Member.start([], { random: () => chance });
  let ticks = 0;
  for (; core.status().role === "follower"; ticks += 1) core.tick();
  expect(ticks).toBe(expected);
});

test("a leader does not commit its own removal, however many entries come before it", async () => {
  const data = toEngineChange({ kind: "remove", id: "1", member: null });
  const type = pb.EntryType.EntryConfChangeV2;
  const removal = fromEngineEntry(new pb.Entry({ term: 1, index: 10_002, type, data }));
  const leader = await Member.start([...entriesOf(2, 10_000), removal]);
  await leader.lead();
  leader.hear({ kind: MSG_APPEND_RESPONSE, term: 2, index: 10_003 });
  expect([leader.core.mustHandOver, leader.core.status().commit]).toEqual([true, 1]);
});

test("entries that are only on the disk are read outside the engine's step", async () => {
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
