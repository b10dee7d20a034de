/**
 * The interface to a member's stores and its free disk space. `createStorage` creates the real stores, with
 * file sizes that suit the disk. The other functions report free space to replication, admission control and
 * operators.
 */

import type { DiskPressure, Space } from "../../cluster/disk-pressure.ts";
import { FileSnapshotStore } from "../../cluster/log/file-snapshot-store.ts";
import type { LogStore } from "../../cluster/log/log-store.ts";
import { SegmentLog, type SegmentLogOptions } from "../../cluster/log/segment-log.ts";
import type { SnapshotStore } from "../../cluster/log/snapshot-store.ts";
import { nodeDisk } from "../../common/node-disk.ts";
import { systemScheduler } from "../../common/scheduler.ts";
import { diskBounds, limits, type MemoryBounds } from "../base/limits/limits.ts";
import type { Clock } from "../base/runtime/clock.ts";
import type { Logger } from "../base/runtime/logger.ts";
import { cachedSegmentsWithin, openFilesMax } from "../base/runtime/open-files.ts";
import { threadProgram } from "../base/runtime/package.ts";
import type { ServeConfig } from "../config/config.ts";
import type { Command } from "../state-machine/command.ts";
import { diskSpace } from "../store/file-system.ts";
import { inlineMaintenanceRunner } from "../store/maintenance.ts";
import { MaintenanceThread } from "../store/maintenance-thread.ts";
import type { MemberStore } from "../store/member-store.ts";
import { COMPRESSION_SIZES } from "../store/retention/compressor.ts";
import type { HeldBytes } from "../store/retention-store.ts";
import { SegmentStore } from "../store/segment-store.ts";
import { isSealedFile } from "../store/snapshot-files.ts";
import { LmdbStateStore } from "../store/state/lmdb-state-store.ts";
import type { StateStore } from "../store/state/state-store.ts";
import type { DiskStatus } from "./admission/check.ts";
import type { Replica } from "./applying/replica.ts";
import { STATE_FILE } from "./applying/state-file.ts";
import type { DiskNotice } from "./broker.ts";
import type { DataDirectory } from "./directory/data-directory.ts";
import type { ShadowDirectory } from "./directory/shadow-directory.ts";
import type { DiskFreeSpace } from "./disk/disk-quotas.ts";
import { DiskWatch } from "./disk/disk-watch.ts";
import { diskWithReserve, Reserve } from "./disk/reserve.ts";

type Size = "messageSegmentBytes" | "logSegmentBytes" | "snapshotLogBytes";

export interface StorageParts {
  readonly config: Readonly<Record<Size, number>> &
    Pick<SegmentLogOptions, "durability"> &
    Partial<Pick<ServeConfig, "singleNode" | "peerPort" | "workers">>;
  readonly directory: DataDirectory;
  readonly logger: Logger;
}

export interface Storage {
  readonly log: LogStore;
  readonly snapshots: SnapshotStore;
  readonly state: StateStore;
  readonly store: MemberStore;
  readonly space: StorageSpace;
}

/** Reports the free space on a member's disk, and how much its stores use. */
export interface StorageSpace
  extends Pick<Space, "disk" | "bytesAbove" | "tightLogBytes" | "snapshotBytes" | "sheddableBytes">,
    Pick<DiskWatch, "refuses" | "stop"> {
  freeBytes(): number;
  freeSpace(): Pick<DiskFreeSpace, "spareBytes" | "sharedBytes">;
  /** Returns the free bytes if disk space is low, otherwise `null`. */
  leftBytes(): number | null;
  /** Starts monitoring the free disk space. */
  start(clock: Clock): Promise<void>;
}

export interface FileStorage extends Storage {
  readonly log: SegmentLog;
  readonly disk: DiskWatch;
  readonly snapshotLogBytes: number;
  readonly messageSegmentBytes: number;
}

/**
 * Replaces the reserve file, with which a node sets disk space aside for emergencies. This stand-in does
 * nothing, because `serve --check` is a dry run and must not take up that space.
 */
const NO_RESERVE = { bytes: 0, open: nothing, fill: nothing, spend: nothing, stop: nothing };

async function nothing(): Promise<void> {}

/**
 * The log entries that a node without peers or workers caches. It needs them only until they are applied.
 * Entries that stay longer are freed only by a full garbage collection, and pile up during a burst.
 */
const STANDALONE_CACHE_ENTRIES = 2 * limits.proposalsInFlightMax;

/** Little free space makes message files no smaller than this, because the space may be freed again. */
const CROWDED_SEGMENT_BYTES_MIN = 8 * 1024 * 1024;

/**
 * Creates a member's stores without opening them. For `serve --check`, pass `shadow`: the stores then use
 * that temporary copy, but free space is measured at the real data directory.
 */
export async function createStorage(
  { config, directory, logger }: StorageParts,
  group: number,
  memory: MemoryBounds,
  shadow?: Pick<ShadowDirectory, "original" | "disk">,
): Promise<FileStorage> {
  const path = shadow?.original ?? directory.root;
  for (const warning of directory.warnings) logger.warn({ path }, warning);
  const reserve = new Reserve(directory.root);
  const watch = new DiskWatch({ path, logger, measure: diskSpace, reserve: shadow ? NO_RESERVE : reserve });
  await watch.look();
  const disk = shadow?.disk ?? diskWithReserve(nodeDisk, reserve, (bytes) => watch.wrote(bytes));
  const ceilings = {
    ...watch.bounds,
    messageSegmentBytes: Math.min(
      watch.bounds.messageSegmentBytes,
      memory.messageSegmentBytes,
      // A large disk with little free space needs small files for the same reasons as a small disk.
      Math.max(CROWDED_SEGMENT_BYTES_MIN, diskBounds(watch.freeBytes).messageSegmentBytes),
    ),
  };
  const sized = (size: Size): number =>
    config[size] === limits[size] ? Math.min(limits[size], ceilings[size]) : config[size];
  const isStandalone = config.singleNode && config.peerPort === null && config.workers === 0;
  const log = new SegmentLog({
    dir: directory.logDir,
    group,
    segmentBytes: sized("logSegmentBytes"),
    durability: config.durability,
    cacheBytesMax: memory.logCacheBytes,
    cacheEntriesMax: isStandalone ? STANDALONE_CACHE_ENTRIES : undefined,
    disk,
    isTight: () => watch.leftBytes !== null,
    onSegment: () => void directory.keepLogFileIds?.(),
  });
  const store = new SegmentStore({
    dir: directory.storeDir,
    segmentBytes: sized("messageSegmentBytes"),
    recentBytesMax: memory.recentMessageBytes,
    cacheBytesMax: memory.readCacheBytes,
    openSegmentsMax: cachedSegmentsWithin(openFilesMax()),
    compressionSizes: { ...COMPRESSION_SIZES, groupBytesMax: memory.compressionGroupBytes },
    disk,
    syncLog: () => log.deferred.sync(),
    // For `serve --check`, run file maintenance in this thread. The background thread would write through the
    // temporary copy's symbolic links into the real files.
    runMaintenance: shadow
      ? inlineMaintenanceRunner({ disk, scheduler: systemScheduler })
      : new MaintenanceThread({
          program: threadProgram("maintenance"),
          onDied: ({ message: reason }) =>
            logger.warn(
              { reason },
              "the thread that compresses and checks files has ended; its work is repeated",
            ),
        }).run,
  });
  const snapshots = new FileSnapshotStore({
    dir: directory.snapshotDir,
    group,
    disk,
    isFinished: isSealedFile,
  });
  return {
    disk: watch,
    space: watchedSpace(watch, store, snapshots),
    state: new LmdbStateStore({ dir: directory.storeDir }),
    store,
    log,
    snapshots,
    messageSegmentBytes: sized("messageSegmentBytes"),
    snapshotLogBytes: sized("snapshotLogBytes"),
  };
}

function watchedSpace(disk: DiskWatch, store: SegmentStore, snapshots: SnapshotStore): StorageSpace {
  const stateBytes = (): number =>
    snapshots.latest()?.files.find(({ name }) => name === STATE_FILE)?.bytes ?? 0;
  return {
    disk: () => ({ state: disk.full ? "full" : "ok", freeBytes: 0, totalBytes: 0, ...disk.space }),
    bytesAbove: (floor) => disk.bytesAbove(floor) - store.unwrittenBytes,
    tightLogBytes() {
      if (disk.leftBytes === null) return null;
      // The disk is nearly full. Work out how large the Raft log must be before compacting it gains space.
      // Compaction first writes a snapshot of about `bytes`, so the log must be at least that large. If the
      // snapshot would take over half of the free space, return Infinity to prevent compaction.
      const bytes = stateBytes();
      return bytes > disk.leftBytes / 2
        ? Number.POSITIVE_INFINITY
        : Math.max(disk.bounds.tightLogBytes, bytes);
    },
    // Estimate the disk space needed to install a snapshot. The state counts twice, because it is first
    // written as a file of the snapshot and then copied into the state store.
    snapshotBytes: () => store.bytes() + store.unwrittenBytes + 2 * stateBytes(),
    sheddableBytes: () => store.bytes(),
    freeBytes: () => disk.freeBytes,
    freeSpace: () => ({
      // Cap the value, because it is sent to edges as JSON, which cannot represent `Infinity`.
      spareBytes: Math.min(disk.freeBytes - disk.bounds.full - store.unwrittenBytes, Number.MAX_SAFE_INTEGER),
      sharedBytes: disk.bounds.shared,
    }),
    leftBytes: () => disk.leftBytes,
    refuses: (command) => disk.refuses(command),
    start: (clock) => disk.start(clock),
    stop: () => disk.stop(),
  };
}

/**
 * Returns the disk space callbacks for the Raft layer. Raft uses them to check this member's free space, and
 * to delete the member's stored messages when a snapshot from the leader would not fit otherwise.
 */
export function spaceOf(
  { space, store }: Storage,
  replica: Replica,
  {
    logger,
    lifecycle,
  }: { readonly logger: Logger; readonly lifecycle: { pausedIs(isPaused: boolean): void } },
): Space {
  return {
    disk: () => space.disk(),
    bytesAbove: (floor) => space.bytesAbove(floor) - replica.unstoredBytes,
    tightLogBytes: () => space.tightLogBytes(),
    snapshotBytes: () => space.snapshotBytes(),
    sheddableBytes: () => space.sheddableBytes(),
    shed() {
      logger.warn(
        { bytes: store.bytes() },
        "this member deletes its copy of the messages, to free space for a snapshot from the leader",
      );
      return replica.shed();
    },
    needsSnapshot: () => replica.needsSnapshot,
    onPaused(isPaused) {
      const facts = { freeBytes: space.disk().freeBytes };
      if (isPaused)
        logger.error(
          { code: "disk_full", ...facts },
          "the disk has no free space for new entries of the Raft log: this member pauses until space is freed",
        );
      else logger.info(facts, "this member has caught up and serves again");
      lifecycle.pausedIs(isPaused);
    },
  };
}

/**
 * Example commands, used only to ask which kinds of command would be rejected for lack of disk space.
 * `HARMLESS` stands for those that add no data, and `GROWING` for those that do.
 */
const HARMLESS: Command = { kind: "tick" };
const GROWING: Command = { kind: "create-topic", topic: "", retention: {}, ifMissing: true };

/**
 * Returns which commands this member must reject for lack of disk space, and how much space is left.
 * `unstoredBytes` is the size of the state changes that it has yet to save. That much space counts as already
 * used.
 */
export function diskStatusOf(
  space: Pick<StorageSpace, "refuses" | "bytesAbove">,
  { isPaused, isGroupFull }: Pick<DiskPressure, "isPaused" | "isGroupFull">,
  unstoredBytes = 0,
): DiskStatus {
  const spareBytes = space.bytesAbove("pause") - unstoredBytes;
  const refusesGrowth = space.refuses(GROWING);
  if (isPaused || (refusesGrowth && space.refuses(HARMLESS))) return { refuses: "all", isPaused, spareBytes };
  const isFull = isGroupFull || spareBytes < 0 || refusesGrowth;
  return { refuses: isFull ? "growth" : "nothing", isPaused, spareBytes };
}

/**
 * Returns the disk status for GET /readyz. Returns `null` if there is enough space and no topic has lost
 * messages that its own retention setting would have kept.
 */
export function diskNotice(
  { disk, log }: Pick<FileStorage, "disk" | "log">,
  { isPaused, isGroupFull }: Pick<DiskPressure, "isPaused" | "isGroupFull">,
  { held, early }: { held: HeldBytes; early: Record<"node" | "topic", { readonly messages: number }> },
): DiskNotice | null {
  const unlessFull = disk.leftBytes === null ? "ok" : "low";
  const unlessPaused = disk.full ? "full" : unlessFull;
  const state = isPaused ? "paused" : unlessPaused;
  if (state === "ok" && !isGroupFull && early.topic.messages === 0) return null;
  return {
    state,
    freeBytes: 0,
    totalBytes: 0,
    ...disk.space,
    takesPublishes: !isPaused && !isGroupFull && !disk.full,
    heldBytes: { ...held, log: log.bytes(), reserve: disk.reserveBytes },
    removedEarly: { node: early.node.messages, topic: early.topic.messages },
  };
}
