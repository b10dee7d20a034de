/** The functions that create a simulated node's stores. To test the simulator itself, they can be replaced to create buggy stores. */

import type { LogStore } from "../../../cluster/log/log-store.ts";
import type { SnapshotStore } from "../../../cluster/log/snapshot-store.ts";
import type { MemberStore } from "../../../src/store/member-store.ts";
import type { StateStore } from "../../../src/store/state/state-store.ts";
import { FileMessages, fileLog, fileSnapshots } from "./file-stores.ts";
import type { SimDisk } from "./sim-disk.ts";
import { SimLog, SimMessageStore, SimSnapshotStore, SimStateStore } from "./sim-stores.ts";

export interface Seams {
  /** Which stores to use: the production ones ("files"), the in-memory ones ("twins"), or whichever the seed picks ("either"). */
  readonly stores: "either" | "files" | "twins";
  log(disk: SimDisk): LogStore;
  stateStore(disk: SimDisk): StateStore;
  messageStore(disk: SimDisk): MemberStore;
  snapshots(disk: SimDisk): SnapshotStore;
}

/** The stores without any planted bug. */
export const SOUND: Seams = {
  stores: "either",
  log: (disk) => (disk.base === null ? new SimLog(disk) : fileLog(disk.base)),
  stateStore: (disk) => new SimStateStore(disk),
  messageStore: (disk) => (disk.base === null ? new SimMessageStore(disk) : new FileMessages(disk.base)),
  snapshots: (disk) => (disk.base === null ? new SimSnapshotStore(disk) : fileSnapshots(disk.base)),
};
