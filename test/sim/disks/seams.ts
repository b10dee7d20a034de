/** The functions that create a simulated node's stores. To test the simulator itself, they can be replaced to create buggy stores. */

import type { LogStore } from "../../../cluster/log/log-store.js";
import type { SnapshotStore } from "../../../cluster/log/snapshot-store.js";
import type { MemberStore } from "../../../src/store/member-store.js";
import type { StateStore } from "../../../src/store/state/state-store.js";
import { FileMessages, fileLog, fileSnapshots } from "./file-stores.js";
import type { SimDisk } from "./sim-disk.js";
import { SimLog, SimMessageStore, SimSnapshotStore, SimStateStore } from "./sim-stores.js";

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
