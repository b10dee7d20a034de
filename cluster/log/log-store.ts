/**
 * Port: the durable Raft log. One writer (the Ready loop), one append at a time; most reads are synchronous because the engine
 * asks for terms and entries in the middle of a step. Implementations: segment-log.ts (disk), and a memory twin in
 * test/support. One contract suite runs on both.
 */
import type { Pace } from "../../common/disk.js";
import type { Entry, HardState, LogIndex, SnapshotMeta, Term } from "../base/types.js";

/** The durable part of one Ready, written atomically as one checksummed frame. */
export interface LogAppend {
  /** New entries, contiguous. The first may be at or below `lastIndex()`: it and all after it are then replaced. */
  readonly entries: readonly Entry[];
  /** Present when it changed. */
  readonly hardState?: HardState;
  /** Present when a snapshot was installed: the log then restarts behind it, all earlier entries gone. */
  readonly snapshot?: SnapshotMeta;
}

/** The log's state when it was opened. */
export interface RecoveredLog {
  readonly hardState: HardState;
  /** The newest snapshot marker: the log's base. `null` in a directory that was never bootstrapped. */
  readonly snapshot: SnapshotMeta | null;
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** Bytes of an unfinished last write that were cut away (never acknowledged), 0 when there were none. */
  readonly tornBytes: number;
}

/** A running node has applied the entries of a damaged file, so it can do without them once a snapshot covers them. */
export interface LogRepairs {
  /** From now on, `load` and `scrub` note the files that they find damaged, and call `listener`. */
  onDamage(listener: () => void): void;
  /** The paths of those files. */
  damaged(): readonly string[];
  /** Reads every file once. */
  scrub(pace: Pace): Promise<void>;
  /** Stops appending to damaged files, and drops those that are compacted. False while one is left. */
  dropDamaged(): Promise<boolean>;
}

export interface LogStore {
  /** A log without files has none. */
  readonly repairs?: LogRepairs;

  /**
   * Scans and checks the whole log; cuts a torn tail. Called once, before anything else.
   * Throws `log_corrupt` on a bad record in the middle (never truncating it), `log_version` on a newer format.
   */
  open(): Promise<RecoveredLog>;

  /** Index of the first entry that can be read; `lastIndex() + 1` when there is none. */
  firstIndex(): LogIndex;

  /** Index of the last entry, or of the snapshot marker when no entry follows it. */
  lastIndex(): LogIndex;

  /** Term of entry `index`, for `firstIndex() - 1` to `lastIndex()`. Throws `log_compacted` below, `log_unavailable` above. */
  term(index: LogIndex): Term;

  /**
   * Entries `lo` (included) to `hi` (excluded), at least one, then as many as fit in `bytesMax` payload bytes.
   * Throws `log_compacted` when `lo < firstIndex()`, `log_unavailable` when `hi > lastIndex() + 1`.
   */
  entries(lo: LogIndex, hi: LogIndex, bytesMax: number): readonly Entry[];

  /** Whether `entries` reads from `index` on without the disk. */
  isCached(index: LogIndex): boolean;

  /**
   * Reads without blocking: entry `lo` and roughly `bytes` bytes after it, as they were at the call. Rejects with
   * `log_compacted`, `log_unavailable`, `log_corrupt`, `disk_failed`.
   */
  load(lo: LogIndex, bytes: number): Promise<readonly Entry[]>;

  /**
   * Makes `batch` durable: resolves after fsync. Rejects with `disk_full` or `disk_failed`; the node must then stop: every
   * later append and compaction is refused, reads still give the acknowledged entries. Rejects with `invariant`, writing
   * nothing, for a hole, an entry at or below the base, or a commit beyond the end.
   */
  append(batch: LogAppend): Promise<void>;

  /**
   * Lets go of entries up to and including `marker.index`, which a durable snapshot covers; keeps that entry's term.
   * The marker becomes the log's base. Never past `lastIndex()`.
   */
  compact(marker: SnapshotMeta): Promise<void>;

  /** Payload and framing bytes of the entries above the base, or only of those from `from` on. 0 when there are none. */
  bytes(from?: LogIndex): number;

  /**
   * Gives up the present files and the spares that once held entries, so that their bytes can leave the disk. The function that it
   * returns drops those that are compacted, and says whether all are gone. A log without files lacks this.
   */
  retireFiles?(): Promise<() => Promise<boolean>>;

  /** Finishes the current write and closes. Nothing may be called after. */
  close(): Promise<void>;
}
