/** Stores with deliberate bugs, such as a log that does not sync. `npm run campaign mutants` checks that the simulator detects each. */
import type { SnapshotMeta } from "../../../cluster/base/types.ts";
import type { LogAppend } from "../../../cluster/log/log-store.ts";
import type { StoreMark } from "../../../src/store/message-store.ts";
import type { StateStoreChange } from "../../../src/store/state/state-store.ts";
import { MemoryLog } from "../../support/memory-log.ts";
import { type Seams, SOUND } from "../disks/seams.ts";
import type { SimDisk } from "../disks/sim-disk.ts";
import { SimMessageStore, SimStateStore } from "../disks/sim-stores.ts";
import type { Size } from "../profile.ts";

export interface Plant {
  readonly name: string;
  readonly nodes: Size;
  readonly seams: Seams;
  /** A pattern for the violation message that the bug causes. */
  readonly shows: RegExp;
}

function planted(name: string, nodes: Size, seams: Partial<Seams>, shows: RegExp): Plant {
  return { name, nodes, seams: { ...SOUND, stores: "twins", ...seams }, shows };
}

/** A log that reports an append as durable before its sync has finished. */
class LyingLog extends MemoryLog {
  readonly #disk: SimDisk;
  /** The log that a power loss would leave while a sync is in progress. */
  #before: Pick<SimDisk["log"], "hardState" | "snapshot" | "entries"> | null = null;
  #syncs = 0;

  constructor(disk: SimDisk) {
    super(disk.log);
    this.#disk = disk;
    disk.onPowerLoss = () => {
      if (this.#before === null) return;
      const { hardState, snapshot, entries } = this.#before;
      Object.assign(disk.log, { hardState, snapshot });
      disk.log.entries.splice(0, disk.log.entries.length, ...entries);
    };
  }

  override async append(batch: LogAppend): Promise<void> {
    const { log } = this.#disk;
    // Skip a log that is still being created, because it has no earlier state to fall back to.
    if (log.snapshot !== null) this.#before ??= { ...log, entries: [...log.entries] };
    this.#syncs += 1;
    await super.append(batch);
    void this.#disk.wait().then(() => {
      this.#syncs -= 1;
      if (this.#syncs === 0) this.#before = null;
    });
  }

  /** Compacts the log, which makes all earlier appends durable. */
  override async compact(marker: SnapshotMeta): Promise<void> {
    await super.compact(marker);
    this.#before = null;
  }
}

/** A buggy store that reads its end position after a sync instead of before, so that the position can be ahead of the checkpoint. */
class LateMark extends SimMessageStore {
  readonly #disk: SimDisk;

  constructor(disk: SimDisk) {
    super(disk);
    this.#disk = disk;
  }

  protected override async takeMark(): Promise<StoreMark> {
    await this.#disk.wait();
    return super.takeMark();
  }
}

/** Leaves records of one kind out of checkpoints. */
class PartialCheckpoints extends SimStateStore {
  readonly #without: string;

  constructor(disk: SimDisk, without: string) {
    super(disk);
    this.#without = without;
  }

  override commit(changes: Iterable<StateStoreChange>): Promise<void> {
    return super.commit([...changes].filter(({ key }) => !key.startsWith(this.#without)));
  }
}

/** Leaves records of one kind out of snapshots. */
class PartialView extends SimStateStore {
  readonly #without: string;

  constructor(disk: SimDisk, without: string) {
    super(disk);
    this.#without = without;
  }

  override view(): ReturnType<SimStateStore["view"]> {
    const { entries, release } = super.view();
    const without = this.#without;
    return {
      async *entries() {
        for await (const chunk of entries()) yield chunk.filter(({ key }) => !key.startsWith(without));
      },
      release,
    };
  }
}

export const PLANTS: readonly Plant[] = [
  planted(
    "disks: an append resolves before it is durable",
    1,
    { log: (disk) => new LyingLog(disk) },
    /applies another entry|the log lost its end/,
  ),
  planted(
    "disks: the mark is taken after the changes",
    1,
    { messageStore: (disk) => new LateMark(disk) },
    /the store ends elsewhere/,
  ),
  planted(
    "disks: checkpoints leave idempotency out",
    1,
    { stateStore: (disk) => new PartialCheckpoints(disk, "i/") },
    /another state|was seen before|a second time/,
  ),
  planted(
    "disks: snapshots leave the progress of sessions out",
    1,
    { stateStore: (disk) => new PartialView(disk, "p/") },
    /another state|does not start/,
  ),
];
