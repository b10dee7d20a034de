/** The process's limit of open files, and the part of it that is left for sockets. */
import { readFileSync } from "node:fs";

/**
 * The file descriptors reserved for standard streams, the event loop, listeners, the lock file, LMDB,
 * snapshots and briefly opened files.
 */
const OWN_FILES = 64;
/** Each message segment has a data file and an index file. */
const FILES_PER_SEGMENT = 2;
/**
 * The number of message segments, the files that store messages, for which file descriptors are reserved. It is
 * one for each `filesEach` of the open file limit, within these bounds, however much history the node has.
 */
const RESERVED_SEGMENTS = { min: 17, max: 64, filesEach: 256 } as const;
/** The part of those that the message store may keep open in its cache. The rest is for reads and writes. */
const CACHED_RATIO = 3 / 4;
/**
 * File descriptors are reserved for a Raft log of this many times the size that triggers a snapshot. The log
 * keeps all its files open, and can grow that large while compaction waits for a lagging follower.
 */
const LOG_SNAPSHOTS_MAX = 8;
/**
 * The number of sockets allowed even under a very low open file limit, so that the node can still serve
 * clients.
 */
const SOCKETS_MIN = 16;

/** The settings that determine how many files the node itself keeps open. */
export interface FileNeeds {
  readonly snapshotLogBytes: number;
  readonly logSegmentBytes: number;
}

/**
 * Returns the process's open file limit (RLIMIT_NOFILE), or `Infinity` if it cannot be read. It reads the
 * soft limit, which Node has already raised to the hard limit at startup.
 */
export function openFilesMax(readLimits = () => readFileSync("/proc/self/limits", "utf8")): number {
  try {
    const found = /^Max open files\s+(\d+)\s/m.exec(readLimits());
    return found === null ? Number.POSITIVE_INFINITY : Number(found[1]);
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}

function reservedSegments(filesMax: number): number {
  const { min, max, filesEach } = RESERVED_SEGMENTS;
  return Math.min(max, Math.max(min, Math.floor(filesMax / filesEach)));
}

/** Returns how many segments the message store may keep open after reading them. */
export function cachedSegmentsWithin(filesMax: number): number {
  return Math.floor(CACHED_RATIO * reservedSegments(filesMax));
}

/**
 * Returns how many sockets fit within the open file limit `filesMax`, after reserving descriptors for the
 * node's own files.
 */
export function socketsWithin(filesMax: number, needs: FileNeeds): number {
  const logFiles = LOG_SNAPSHOTS_MAX * Math.ceil(needs.snapshotLogBytes / needs.logSegmentBytes) + 2;
  return Math.max(
    SOCKETS_MIN,
    filesMax - OWN_FILES - reservedSegments(filesMax) * FILES_PER_SEGMENT - logFiles,
  );
}
