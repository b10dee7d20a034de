/** Tests members that catch up: a leader with a slow disk keeps serving, reports progress, and never commits its own removal. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import type { RaftEntry } from "../../../cluster/base/types.ts";
import { pause } from "../../../cluster/calls.ts";
import type { MemberCatchUp } from "../../../cluster/catch-ups.ts";
import { command, LIMITS, leads, type Member, MemoryGroup, TICK_MS } from "../../support/memory-group.ts";
import { MemoryLog } from "../../support/memory-log.ts";
import { MemoryNetwork } from "../../support/memory-transport.ts";

const IDS = ["1", "2", "3"];
const ENTRY_BYTES = 256 * 1024;
const MISSED = 16;

let group: MemoryGroup;

beforeEach(() => {
  group = new MemoryGroup(new MemoryNetwork());
});

afterEach(() => group.stop());

/** A log that caches only its last two entries. An asynchronous read of older ones takes two ticks, and blocking reads are counted. */
class SlowLog extends MemoryLog {
  blockingReads = 0;

  override isCached(index: number): boolean {
    return index > this.lastIndex() - 2;
  }

  override entries(lo: number, hi: number, bytesMax: number): readonly RaftEntry[] {
    if (!this.isCached(lo)) this.blockingReads += 1;
    return super.entries(lo, hi, bytesMax);
  }

  override async load(lo: number, bytes: number): Promise<readonly RaftEntry[]> {
    const entries = super.entries(lo, this.lastIndex() + 1, bytes);
    await pause((ms, task) => group.ticker.after(ms, task), 2 * TICK_MS);
    return entries;
  }
}

/** Starts a new group and returns its members, the leader first. */
async function founded(ids: readonly string[], limits = LIMITS): Promise<[Member, Member, ...Member[]]> {
  const members = ids.map((id) => group.member(id, ids, { limits, log: new SlowLog() }));
  for (const member of members) await member.start();
  await group.until(() => members.some(({ node }) => node.changes.isFounded), "they have met");
  return members.sort((a, b) => Number(leads(b)) - Number(leads(a))) as [Member, Member];
}

async function write({ node, machine }: Member, text: string): Promise<void> {
  node.propose(command(text));
  await group.until(() => machine.applied.at(-1) === text, "the write is applied", 3);
}

async function withOneBehind(limits: object = {}): Promise<[Member, Member]> {
  const [leader, away] = await founded(IDS, { ...LIMITS, snapshotLogBytes: 1e9, ...limits });
  group.isolate(away.id, IDS);
  for (let nth = 0; nth < MISSED; nth += 1) await write(leader, String(nth).padEnd(ENTRY_BYTES));
  await group.pass(8);
  expect(leader.node.catchUps.of(away.id)).toBeUndefined();
  group.network.heal();
  return [leader, away];
}

test.each([
  ["log", {}],
  ["snapshot", { snapshotLogBytes: ENTRY_BYTES, snapshotBytesPerSecondMax: 5 * ENTRY_BYTES }],
])(
  "while a member catches up by %s, the leader keeps committing and reports the bytes and time left",
  async (by, limits) => {
    const [leader, away] = await withOneBehind(limits);
    const { term } = leader.node.status();
    await group.pass(12);
    await write(leader, "meanwhile");
    const told = (await away.node.matches()).get(away.id)?.catchUp as MemberCatchUp;
    const toldAtMs = group.ticker.monotonicMs();
    expect(told.by).toBe(by);
    expect(told.bytesTotal / ENTRY_BYTES).toBeGreaterThan(MISSED - 3);
    expect(told.bytesTotal / ENTRY_BYTES).toBeLessThan(MISSED + 1);
    expect(told.bytesLeft).toBeLessThan(told.bytesTotal);
    await group.until(() => away.machine.applied.length === MISSED + 1, "it has caught up");
    const seconds = (group.ticker.monotonicMs() - toldAtMs) / 1_000;
    expect(Math.abs((told.secondsLeft ?? Number.NaN) - seconds)).toBeLessThan(1.5);
    await group.pass(8);
    expect(leader.node.catchUps.of(away.id)).toBeUndefined();
    expect(away.machine.applied.join() === leader.machine.applied.join()).toBe(true);
    expect(leader).toMatchObject({ log: { blockingReads: 0 }, failures: [] });
    expect(leader.node.status()).toMatchObject({ role: "leader", term });
  },
);

test("the leader reads large entries for a lagging member no faster than the member acknowledges them", async () => {
  const [leader, away] = await withOneBehind();
  await group.until(() => away.machine.applied.length > 1, "it has begun");
  const load = vi.spyOn(leader.log, "load");
  group.network.cut(away.id, leader.id);
  await group.pass(20);
  expect(load.mock.calls.length).toBeLessThan(2);
  expect(away.machine.applied.length).toBeLessThan(5);
  group.network.heal();
  await group.until(() => away.machine.applied.length === MISSED, "it has caught up");
});

test("a leader that cannot read its old log stops", async () => {
  const [leader] = await withOneBehind();
  const damage = new Error("damaged");
  vi.spyOn(leader.log, "load").mockRejectedValue(damage);
  await group.pass(10);
  expect(leader.failures).toEqual([damage]);
});

test("in a group of two, a leader elected with its own uncommitted removal lets the other voter commit that removal", async () => {
  const ids = ["1", "2"];
  const [stays, goes] = await founded(ids);
  // The proposer crashes after sending the removal but before storing it, so only the other member can win the election.
  vi.spyOn(stays.log, "append").mockRejectedValue(new Error("crash"));
  stays.node.changes.remove(goes.id).catch(() => undefined);
  await group.until(() => goes.log.lastIndex() > stays.log.lastIndex(), "the removal has arrived");
  await stays.node.stop();
  vi.restoreAllMocks();
  const back = group.member(stays.id, ids, { log: stays.log, snapshots: stays.snapshots });
  await back.start();
  await group.until(
    () => leads(back) && back.node.status().voters.length === 1,
    "the other leads alone",
    200,
  );
  expect(goes.node.status().roster.removed).toEqual([]);
  await goes.node.stop();
  await write(back, "alone");
});
