/** Serves a member's backups: estimates their size, sends them, and aborts one that would fill the disk. */
import { formatBytes } from "../../../common/format.ts";
import { JangadaError } from "../../base/errors.ts";
import { diskBounds } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { Replica } from "../../replica/applying/replica.ts";
import { stateFileBytes } from "../../replica/applying/state-file.ts";
import type { DiskSpace } from "../../store/file-system.ts";
import type { StateView } from "../../store/state/state-store.ts";
import type { WriteBytes } from "./backup-file.ts";
import { backupFloor } from "./free-space.ts";
import type { LastBackup } from "./last-backup.ts";
import { takeBackup } from "./take-backup.ts";

/** What a client needs in order to make room for a backup before it asks for one. */
export interface BackupEstimate {
  readonly bytes: number;
  readonly streamTag: string;
  readonly directoryTag: string;
  /** The disks of the members that are up, by which a client recognises a disk that it shares with one. */
  readonly disks: DiskSpace[];
}

export interface MemberBackupsOptions {
  readonly nodeId: string;
  readonly directoryTag: string;
  readonly replica: Pick<Replica, "needsSnapshot" | "machine" | "pin" | "checkpoint">;
  readonly stateView: () => StateView;
  readonly messageBytes: () => number;
  /** Rejects if a message file is known to be damaged. */
  readonly assertIntactMessages: () => Promise<void>;
  /** Measures this member's disk now. Resolves with `null` if the system does not report its size. */
  readonly measureDisk: () => Promise<DiskSpace | null>;
  readonly memberDisks: () => Iterable<DiskSpace>;
  readonly lastBackup: Pick<LastBackup, "recordFailure">;
  readonly clock: Pick<Clock, "every">;
}

/** How often the disk is measured while the client of a backup is not reading. */
const MEASURE_PERIOD_MS = 100;

export class MemberBackups {
  readonly #options: MemberBackupsOptions;

  constructor(options: MemberBackupsOptions) {
    this.#options = options;
  }

  async estimate(): Promise<BackupEstimate> {
    const { replica, stateView, messageBytes, memberDisks, directoryTag } = this.#options;
    await replica.checkpoint();
    const view = stateView();
    const stateBytes = await stateFileBytes(view).finally(() => view.release());
    const disks = Array.from(memberDisks(), ({ freeBytes, totalBytes }) => ({ freeBytes, totalBytes }));
    return { bytes: stateBytes + messageBytes(), streamTag: replica.machine.streamTag, directoryTag, disks };
  }

  /**
   * Streams a backup by calling `send` for each chunk. `eventId` identifies the newest message. The backup's
   * contents are fixed before the first chunk is sent.
   *
   * The node frees no disk space meanwhile, so it would fill up under a slow client, or one that writes to the
   * same disk. The backup is therefore aborted with `disk_full` before the node has to reject writes.
   */
  async send(eventId: string, send: WriteBytes): Promise<void> {
    const { replica, nodeId, directoryTag, assertIntactMessages, measureDisk, clock } = this.#options;
    await assertIntactMessages();
    const start = await measureDisk();
    // A full disk rejects writes already, and its operator needs a backup before deleting anything.
    const isGuarded = start !== null && start.freeBytes >= diskBounds(start.totalBytes).full;
    const floorBytes = isGuarded ? backupFloor(start) : 0;
    const guardedSend: WriteBytes = async (bytes) => {
      await this.#assertFree(floorBytes);
      let cancel = (): void => undefined;
      await new Promise<void>((resolve, reject) => {
        cancel = clock.every(MEASURE_PERIOD_MS, () => void this.#assertFree(floorBytes).catch(reject));
        send(bytes).then(resolve, reject);
      }).finally(() => cancel());
    };
    await takeBackup(replica, { nodeId, eventId, directoryTag }, guardedSend);
  }

  recordFailure(cause: string): Promise<void> {
    return this.#options.lastBackup.recordFailure(cause);
  }

  async #assertFree(floorBytes: number): Promise<void> {
    const { measureDisk, nodeId } = this.#options;
    const space = await measureDisk();
    if (space === null || space.freeBytes >= floorBytes) return;
    const cause =
      `node ${nodeId} frees no space while it sends a backup, and aborted this one with less than ` +
      `${formatBytes(floorBytes)} free: save backups on another disk, or over a faster connection`;
    void this.recordFailure(cause);
    throw new JangadaError("disk_full", cause);
  }
}
