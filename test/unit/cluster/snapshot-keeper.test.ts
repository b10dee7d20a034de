/** Tests when snapshots are taken, and how far the log is then compacted. */
import { beforeEach, describe, expect, test, vi } from "vitest";
import { ClusterError } from "../../../cluster/base/errors.ts";
import { EMPTY_CONF_STATE, EntryKind, type SnapshotMeta } from "../../../cluster/base/types.ts";
import { RaftMembership } from "../../../cluster/membership.ts";
import { SnapshotKeeper, type SnapshotKeeperOptions } from "../../../cluster/snapshot-keeper.ts";
import { CountingMachine } from "../../support/counting-machine.ts";
import { turnOfLoop } from "../../support/memory-group.ts";
import { MemoryLog } from "../../support/memory-log.ts";
import { MemorySnapshotStore } from "../../support/memory-snapshot-store.ts";

const CONF = { ...EMPTY_CONF_STATE, voters: ["1", "2", "3"] };
/** The payload size that makes an entry take 100 bytes of the log, including its framing. */
const PAYLOAD_BYTES = 84;
/** The log size that triggers a snapshot: 100 entries. */
const LOG_BYTES = 10_000;

let log: MemoryLog;
let snapshots: MemorySnapshotStore;
let machine: CountingMachine;
let membership: RaftMembership;
let keeper: SnapshotKeeper;
let taken: SnapshotMeta[];
let warnings: number;
let beyondRepair: unknown[];
let neededFrom: number | null;
let isAlone: boolean;
let isReceiving: boolean;

beforeEach(async () => {
  log = new MemoryLog();
  await log.append({
    entries: [],
    hardState: { term: 1, vote: "", commit: 1 },
    snapshot: { index: 1, term: 1, confState: CONF },
  });
  snapshots = new MemorySnapshotStore();
  machine = new CountingMachine();
  machine.appliedIndex = 1;
  membership = new RaftMembership();
  membership.reset(1, CONF);
  taken = [];
  warnings = 0;
  beyondRepair = [];
  [neededFrom, isAlone, isReceiving] = [null, false, false];
  keeper = createKeeper();
});

function createKeeper(overrides: Partial<SnapshotKeeperOptions> = {}): SnapshotKeeper {
  return new SnapshotKeeper({
    log,
    snapshots,
    machine,
    membership,
    snapshotLogBytes: LOG_BYTES,
    neededFrom: () => neededFrom,
    isAlone: () => isAlone,
    isReceiving: () => isReceiving,
    onTaken: (meta) => taken.push(meta),
    onWarning: () => {
      warnings += 1;
    },
    onBeyondRepair: (error) => beyondRepair.push(error),
    crashPoint: () => undefined,
    ...overrides,
  });
}

/** Appends `count` entries and, by default, applies them and runs a keeper round after every ten. */
async function write(count: number, { isApplied = true, rounds = true } = {}): Promise<void> {
  for (let done = 0; done < count; done += 10) {
    const from = log.lastIndex() + 1;
    const entries = Array.from({ length: Math.min(10, count - done) }, (_, nth) => ({
      term: 1,
      index: from + nth,
      kind: EntryKind.Command,
      data: Buffer.alloc(PAYLOAD_BYTES, "x"),
    }));
    await log.append({ entries });
    keeper.appended(entries.length * PAYLOAD_BYTES);
    if (isApplied) machine.apply(entries);
    if (rounds) await round();
  }
}

async function round(): Promise<void> {
  keeper.takeWhenDue();
  await keeper.idle();
  await keeper.compactWhenDue();
}

const indexes = (): number[] => taken.map(({ index }) => index);

describe("a snapshot", () => {
  test("is taken each time the log has grown by snapshotLogBytes", async () => {
    await write(90);
    expect(indexes()).toEqual([]);
    await write(10);
    expect(indexes()).toEqual([101]);
    await write(90);
    expect(taken).toHaveLength(1);
    // The log was compacted at the first snapshot, so growth towards the next snapshot is measured from there.
    await write(70);
    expect(indexes()).toEqual([101, 261]);
  });

  test("is taken after a membership change even if the log is short, and has the membership at its index", async () => {
    await write(20);
    const grown = { ...CONF, learners: ["4"] };
    membership.changed(12, grown, { kind: "add-learner", id: "4", member: null });
    keeper.want(12);
    await round();
    expect(indexes()).toEqual([21]);
    expect(taken[0]?.confState).toEqual(grown);
    keeper.want(12);
    await write(10);
    expect(taken).toHaveLength(1);
  });

  test("covers only the applied entries", async () => {
    await write(100, { rounds: false });
    await write(50, { isApplied: false });
    expect(indexes()).toEqual([101]);
    expect(snapshots.latest()?.meta.term).toBe(1);
  });

  test("is skipped while a peer's snapshot is arriving, or if that snapshot already covers the entries", async () => {
    isReceiving = true;
    await write(150);
    expect(indexes()).toEqual([]);
    await snapshots.create({ index: 500, term: 3, confState: CONF }, async () => undefined);
    isReceiving = false;
    await write(10);
    expect(indexes()).toEqual([]);
    expect(snapshots.latest()?.meta.index).toBe(500);
  });

  test("that fails causes a warning and is retried, but not in every round", async () => {
    let fails = true;
    let attempts = 0;
    const create = snapshots.create.bind(snapshots);
    snapshots.create = async (meta, fill) => {
      attempts += 1;
      if (fails) throw new Error("no room");
      return await create(meta, fill);
    };
    await write(10);
    keeper.want(5);
    for (let nth = 0; nth < 200; nth += 1) await round();
    expect([attempts, warnings]).toEqual([1, 1]);
    fails = false;
    for (let nth = 0; nth < 100; nth += 1) await round();
    expect([attempts, indexes()]).toEqual([2, [11]]);
  });

  test("releases its read view of the state even if it fails", async () => {
    let [pinned, released] = [0, 0];
    const pin = machine.pin.bind(machine);
    machine.pin = async () => {
      pinned += 1;
      const state = await pin();
      return {
        ...state,
        release: () => {
          released += 1;
        },
      };
    };
    snapshots.create = async () => {
      throw new Error("no room");
    };
    await write(110);
    expect(pinned).toBeGreaterThan(0);
    expect(released).toBe(pinned);
  });

  test("in progress is awaited when the node stops, and no new one starts", async () => {
    let letGo: () => void = () => undefined;
    const create = snapshots.create.bind(snapshots);
    snapshots.create = async (meta, fill) => {
      await new Promise<void>((resolve) => {
        letGo = resolve;
      });
      return await create(meta, fill);
    };
    await write(100, { rounds: false });
    keeper.takeWhenDue();
    let isStopped = false;
    const stopped = keeper.stop().then(() => {
      isStopped = true;
    });
    await turnOfLoop();
    expect(isStopped).toBe(false);
    letGo();
    await stopped;
    expect(indexes()).toEqual([101]);
    keeper.want(1_000);
    keeper.takeWhenDue();
    await turnOfLoop();
    expect(taken).toHaveLength(1);
  });
});

describe("the log", () => {
  test("keeps some entries before the snapshot for slightly lagging members", async () => {
    await write(100);
    expect(log.firstIndex()).toBe(2);
    await write(40);
    expect(log.firstIndex()).toBe(2);
    await write(20);
    expect(log.firstIndex()).toBe(102);
    expect(membership.asOf(101)).toEqual(CONF);
    expect(() => membership.asOf(100)).toThrow("not known any more");
  });

  test("of a single node is compacted up to the snapshot at once", async () => {
    isAlone = true;
    await write(100);
    expect(log.firstIndex()).toBe(102);
  });

  test("is retained for a member that still needs it, up to a limit", async () => {
    neededFrom = 61;
    await write(200);
    expect(log.firstIndex()).toBe(61);
    neededFrom = 80;
    await write(10);
    expect(log.firstIndex()).toBe(80);
    // The log now exceeds eight snapshot intervals, so it is compacted although the lagging member still needs it.
    await write(900);
    expect(log.firstIndex()).toBeGreaterThan(500);
  });

  test("is not compacted in every round while a member catches up, since each compaction is a write", async () => {
    neededFrom = 61;
    await write(200);
    let cuts = 0;
    const compact = log.compact.bind(log);
    log.compact = async (to) => {
      cuts += 1;
      await compact(to);
    };
    for (let round = 0; round < 80; round += 1) {
      neededFrom += 1;
      await write(1);
    }
    expect([cuts > 1, cuts < 12]).toEqual([true, true]);
    expect(log.firstIndex()).toBeGreaterThan(100);
  });

  test("is kept for a lagging member beyond the usual limit, up to the size of the snapshot", async () => {
    neededFrom = 61;
    const create = snapshots.create.bind(snapshots);
    snapshots.create = async (meta) =>
      await create(meta, async (sink) => await sink.write("state", Buffer.alloc(20 * LOG_BYTES)));
    await write(1_500);
    expect(log.firstIndex()).toBe(61);
    await write(900);
    expect(log.firstIndex()).toBeGreaterThan(1_000);
  });

  test("is kept for a lagging member up to 1 GiB at most, however large the snapshot is", async () => {
    neededFrom = 61;
    await write(300);
    const { meta } = snapshots.latest()!;
    const files = [{ name: "history", bytes: 200 * 2 ** 30, crc: 0 }];
    vi.spyOn(snapshots, "latest").mockReturnValue(Object.assign(snapshots.latest()!, { meta, files }));
    const logBytes = vi.spyOn(log, "bytes").mockReturnValue(2 ** 30 - 1);
    await keeper.compactWhenDue();
    expect(log.firstIndex()).toBe(61);
    logBytes.mockReturnValue(2 ** 30);
    await keeper.compactWhenDue();
    expect(log.firstIndex()).toBeGreaterThan(100);
  });

  test("is compacted as usual if members need only entries after the snapshot", async () => {
    neededFrom = 140;
    await write(160);
    expect(log.firstIndex()).toBe(102);
  });

  test("starts after an installed snapshot, and is not compacted to an earlier one", async () => {
    await write(100);
    await snapshots.create({ index: 500, term: 3, confState: CONF }, async () => undefined);
    const snapshot = { index: 500, term: 3, confState: CONF };
    await log.append({ entries: [], hardState: { term: 3, vote: "", commit: 500 }, snapshot });
    membership.reset(500, CONF);
    machine.appliedIndex = 500;
    keeper.installed();
    await write(90);
    expect([log.firstIndex(), taken.length]).toEqual([501, 1]);
  });

  test.each([true, false])("stays short on a node that restarts often (alone: %s)", async (alone) => {
    isAlone = alone;
    for (let start = 0; start < 50; start += 1) {
      machine.durableIndex = machine.appliedIndex;
      keeper = createKeeper();
      await write(30);
    }
    expect(log.bytes()).toBeLessThan(3 * LOG_BYTES);
  });

  test("is compacted to the snapshot at startup only if that snapshot is applied", async () => {
    isAlone = true;
    await write(60, { rounds: false });
    await snapshots.create({ index: 50, term: 1, confState: CONF }, async () => undefined);
    machine.durableIndex = 40;
    keeper = createKeeper();
    await round();
    expect(log.firstIndex()).toBe(2);
    machine.durableIndex = 55;
    keeper = createKeeper();
    await round();
    expect(log.firstIndex()).toBe(51);
  });
});

describe("a snapshot that was found damaged", () => {
  const found = new ClusterError("snapshot_corrupt", "state.bin is damaged");

  test("is replaced even if no entry has been applied since", async () => {
    await write(150);
    const [index] = indexes();
    machine.appliedIndex = index ?? 0;
    keeper.renew(found);
    await round();
    expect(indexes()).toEqual([index, index]);
    await round();
    expect(indexes()).toHaveLength(2);
    expect(warnings).toBe(1);
  });

  test("causes repeated warnings while the disk is too full for a new one, and is then replaced", async () => {
    await write(150);
    let isFull = true;
    const pin = machine.pin.bind(machine);
    machine.pin = async () => {
      if (isFull) throw new ClusterError("disk_full", "no room");
      return await pin();
    };
    keeper.renew(found);
    for (let i = 0; i < 300; i += 1) await round();
    expect([indexes().length, beyondRepair.length, warnings]).toEqual([1, 0, 3]);
    isFull = false;
    for (let i = 0; i < 300; i += 1) await round();
    expect(indexes()).toHaveLength(2);
  });

  test("stops the node when the state is damaged too", async () => {
    await write(150);
    const damage = new ClusterError("snapshot_corrupt", "a segment is damaged");
    machine.pin = () => Promise.reject(damage);
    keeper.renew(found);
    await round();
    expect(beyondRepair).toEqual([damage]);
  });
});

describe("a snapshot that wastes disk space on deleted data", () => {
  /** Marks the newest snapshot as holding data that the state has dropped. */
  function letGo(): void {
    const outgrown = snapshots.latest();
    machine.hasOutgrown = (snapshot) => snapshot === outgrown;
  }

  test("is replaced exactly once, even if the log has not grown", async () => {
    await write(100);
    letGo();
    for (let i = 0; i < 300; i += 1) await round();
    expect(indexes()).toEqual([101, 101]);
  });

  test("is replaced after a few retries when the disk was full", async () => {
    await write(100);
    letGo();
    const create = snapshots.create.bind(snapshots);
    snapshots.create = async () => {
      throw new ClusterError("disk_full", "no room");
    };
    for (let i = 0; i < 1_000; i += 1) await round();
    expect([indexes().length, beyondRepair.length]).toEqual([1, 0]);
    expect(warnings).toBeGreaterThan(1);
    expect(warnings).toBeLessThan(5);
    snapshots.create = create;
    for (let i = 0; i < 500; i += 1) await round();
    expect(indexes()).toEqual([101, 101]);
  });
});
