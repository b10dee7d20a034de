/** Tests that a member with a full disk pauses while the others continue, and resumes by itself. */
import { afterEach, expect, it } from "vitest";
import {
  DiskPressure,
  type FreeSpaceThreshold,
  type MemberDisk,
  type MemberMemory,
  type Space,
} from "../../../cluster/disk-pressure.ts";
import { type Member, MemoryGroup } from "../../support/memory-group.ts";
import { MemoryNetwork } from "../../support/memory-transport.ts";

const IDS = ["1", "2", "3"];
const PLENTY = 1e9;
const OWN_BYTES = 1e6;

class TestSpace implements Space {
  spareBytes = PLENTY;
  heldBytes = 2 * OWN_BYTES;
  logBytes: number | null = null;
  hasShed = false;
  installs = 0;
  disk = (): MemberDisk => ({ state: this.spareBytes < 0 ? "full" : "ok", freeBytes: 1, totalBytes: 2 });
  memory = (): MemberMemory => ({ limitBytes: 9, stateBytes: 2, clientBytes: 3, appliedIndex: 1 });
  bytesAbove = (floor: FreeSpaceThreshold): number =>
    (floor === "last" ? OWN_BYTES / 10 : 0) + this.spareBytes;
  tightLogBytes = (): number | null => this.logBytes;
  snapshotBytes = (): number => this.heldBytes;
  sheddableBytes = (): number => (this.hasShed ? 0 : OWN_BYTES);
  needsSnapshot = (): boolean => this.hasShed && this.installs === 0;
  onPaused = (): void => undefined;
  shed = async (): Promise<void> => {
    this.hasShed = true;
    this.spareBytes += OWN_BYTES;
  };
}

type Seat = Member & { readonly space: TestSpace };
let seats: Seat[] = [];

afterEach(async () => {
  for (const { node } of seats) await node.stop();
  expect(seats.flatMap(({ failures }) => failures)).toEqual([]);
});

async function three() {
  const group = new MemoryGroup(new MemoryNetwork());
  seats = IDS.map((id) => {
    const space = new TestSpace();
    const onInstalled = (): void => {
      space.installs += 1;
    };
    return { ...group.member(id, IDS, { space, onInstalled }), space };
  });
  for (const seat of seats) await seat.start();
  await group.until(() => seats.some(({ node }) => node.changes.isFounded), "founded");
  const [leader, other, full] = seats.toSorted((a, b) => Number(b.node.isLeader) - Number(a.node.isLeader));
  if (!leader || !other || !full) throw new Error("a member is missing");
  const commit = async (): Promise<void> => {
    const { applied } = leader.node.status();
    leader.node.propose(new Uint8Array(100).fill(65));
    await group.until(() => leader.node.status().applied > applied, "committed");
  };
  const pause = async (): Promise<void> => {
    full.space.spareBytes = -1;
    await commit();
    await group.until(() => leader.node.diskPressure.disks().get(full.id)?.state === "paused", "paused");
  };
  const returns = async (): Promise<void> => {
    await group.until(() => !full.node.diskPressure.isPaused, "returned");
    expect(full.node.status().applied).toBe(leader.node.status().applied);
  };
  return { group, leader, other, full, commit, pause, returns };
}

it("a member with a full disk pauses while the others commit, and catches up when space is freed", async () => {
  const { group, leader, full, commit, pause, returns } = await three();
  const last = full.log.lastIndex();
  await pause();
  await commit();
  await group.pass(100);
  expect([full.log.lastIndex(), full.space.hasShed, leader.node.diskPressure.isGroupFull]).toEqual([
    last,
    false,
    false,
  ]);
  full.space.spareBytes = PLENTY;
  await returns();
  expect(full.space.installs).toBe(0);
});

it("a member paused by a full disk replaces its data with the leader's snapshot once that snapshot fits", async () => {
  const { leader, full, pause, returns } = await three();
  await pause();
  leader.space.heldBytes = OWN_BYTES / 2;
  await returns();
  expect([full.space.hasShed, full.space.installs]).toEqual([true, 1]);
});

it("a member paused by a full disk keeps its data until it knows that a majority has the same data", async () => {
  const { group, leader, other, full, commit, pause } = await three();
  await pause();
  full.space.spareBytes = -OWN_BYTES / 5;
  await commit();
  other.space.spareBytes = -OWN_BYTES / 5;
  leader.node.propose(new Uint8Array(5_000).fill(65));
  await group.until(() => other.node.diskPressure.isPaused, "the other paused");
  leader.space.heldBytes = OWN_BYTES / 2;
  await group.pass(100);
  expect([full.node.diskPressure.isPaused, full.space.hasShed, other.space.hasShed]).toEqual([
    true,
    false,
    false,
  ]);
});

it("a member paused by a full disk resumes on its reserved space when the quorum needs it", async () => {
  const { leader, other, commit, pause, returns } = await three();
  await pause();
  other.space.spareBytes = -1;
  await returns();
  await commit();
  expect(leader.node.diskPressure.isGroupFull).toBe(true);
});

it("a member paused by a full disk reports that the quorum needs it once a second member's disk is full", async () => {
  const { group, other, full, pause } = await three();
  await pause();
  expect(full.node.diskPressure.isPausedAndNeeded).toBe(false);
  full.space.hasShed = true;
  other.space.spareBytes = -1;
  await group.until(() => full.node.diskPressure.isPausedAndNeeded, "needed");
});

it.each(["room", "a snapshot", "a group that needs it"])(
  "a member stops applying entries when its disk fills, and resumes when there is %s",
  async (remedy) => {
    const { group, leader, other, full, commit, returns } = await three();
    Object.assign(full.machine, {
      rest: () => {
        if (full.machine.applied.length !== 1) return null;
        full.space.spareBytes = -1;
        return Promise.resolve();
      },
    });
    for (const text of ["a", "b", "c"]) leader.node.propose(Buffer.from(text));
    await group.pass(100);
    expect([full.machine.applied, full.node.diskPressure.isPaused]).toEqual([["a"], true]);
    if (remedy === "room") full.space.spareBytes = PLENTY;
    else if (remedy === "a snapshot") leader.space.heldBytes = OWN_BYTES / 2;
    else other.space.spareBytes = -1;
    await commit();
    await returns();
    expect(full.machine.applied).toEqual(leader.machine.applied);
  },
);

it("a member paused by a full disk accepts a deletion once its peers report full disks too", async () => {
  const space = Object.assign(new TestSpace(), { spareBytes: -1 });
  const handlers: ((from: string, report: object) => Promise<unknown>)[] = [];
  const alive = ["1"];
  const pressure = new DiskPressure({
    id: "1",
    space,
    calls: { call: async () => ({}), handle: (_: string, handler: never) => handlers.push(handler) },
    core: { isLeader: false, leaderId: "2", applied: 10, lastIndex: 10 },
    members: () => ({ voters: IDS, learners: [] }),
    isAlive: (id: string) => alive.includes(id),
    isReceiving: () => false,
    barrier: async () => undefined,
  } as never);
  pressure.stepEnded();
  expect(pressure.holdsEntries).toBe(true);
  alive.push("2", "3");
  for (const peer of ["2", "3"])
    await handlers.at(-1)!(peer, { ...space.disk(), applied: 10, snapshotBytes: PLENTY });
  pressure.tick();
  const deletion = { kind: 3, index: 10, entries: [{ data: new Uint8Array(50) }], snapshot: null };
  expect([pressure.holdsEntries, pressure.admits(deletion as never)]).toEqual([false, true]);
});

it("a leader with a full disk transfers leadership", async () => {
  const { group, leader, other, full } = await three();
  leader.space.spareBytes = -1;
  await group.until(() => other.node.isLeader || full.node.isLeader, "another leader");
  expect(leader.node.isLeader).toBe(false);
});

it("a member that is low on disk space compacts its log without waiting for another entry", async () => {
  const { group, full, commit } = await three();
  await commit();
  await group.pass(5);
  expect(full.log.bytes()).toBeGreaterThan(100);
  full.space.logBytes = 50;
  await group.until(() => full.log.bytes() === 0, "the cut");
});

it("the leader remembers a dead member's memory usage, but counts its clients' memory as zero", async () => {
  const { group, leader, full } = await three();
  const known = () => leader.node.diskPressure.memories.get(full.id);
  await group.until(() => known() !== undefined, "reported");
  expect(known()).toEqual(full.space.memory());
  await full.node.stop();
  await group.until(() => known()?.clientBytes === 0, "missed");
  expect(known()?.limitBytes).toBe(9);
});
