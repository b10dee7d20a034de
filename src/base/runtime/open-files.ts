/** The process's limit of open files, and the part of it that is left for sockets. */
import { readFileSync } from "node:fs";

/** Standard streams, event loop, listeners, lock, lmdb, snapshots and briefly open files. */
const OWN_FILES = 64;
/** A segment of messages and its index. */
const FILES_PER_SEGMENT = 2;
/** The store keeps 48 open and closes the others (src/store/messages/segment-catalog.ts); some more are being read or written. */
const SEGMENTS_OPEN_MAX = 64;
/** All log segments are open, and the log grows to this many snapshot intervals while a member receives a snapshot. */
const LOG_SNAPSHOTS_MAX = 8;
/** Allowed even under a very low limit, so that the node can serve at all. */
const SOCKETS_MIN = 16;

/** The settings that determine how many files the node itself keeps open. */
export interface FileNeeds {
  readonly retentionBytes: number;
  readonly messageSegmentBytes: number;
  readonly snapshotLogBytes: number;
  readonly logSegmentBytes: number;
}

/** The ceiling of the process (RLIMIT_NOFILE; Node raises the soft one to the hard one); `Infinity` where it cannot be read. */
export function openFilesMax(readLimits = () => readFileSync("/proc/self/limits", "utf8")): number {
  try {
    const found = /^Max open files\s+(\d+)\s/m.exec(readLimits());
    return found === null ? Number.POSITIVE_INFINITY : Number(found[1]);
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}

/** How many sockets there may be under a ceiling of open files. */
export function socketsWithin(filesMax: number, needs: FileNeeds): number {
  const segments = Math.min(
    SEGMENTS_OPEN_MAX,
    Math.ceil(needs.retentionBytes / needs.messageSegmentBytes) + 1,
  );
  const logFiles = LOG_SNAPSHOTS_MAX * Math.ceil(needs.snapshotLogBytes / needs.logSegmentBytes) + 2;
  return Math.max(SOCKETS_MIN, filesMax - OWN_FILES - segments * FILES_PER_SEGMENT - logFiles);
}
