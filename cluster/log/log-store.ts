/**
 * The interface of the durable Raft log. It has one writer, the Ready loop, which makes one append at a time.
 * Most reads are synchronous, because the Raft engine requests terms and entries while it processes a
 * message. segment-log.ts implements it on disk and test/support in memory, and the same contract tests run
 * on both.
 */
import type { Pace } from "../../common/disk.ts";
import type { HardState, LogIndex, RaftEntry, SnapshotMeta, Term } from "../base/types.ts";
import type { Durability } from "./segment-file.ts";

/**
 * When an append is synced. A log whose files are opened with O_DSYNC always behaves as for "now".
 *
 * - "now": before the append resolves, together with all deferred appends.
 * - "deferred": with the next sync. A power cut may lose the append, but the log still opens.
 * - "never": when the operating system chooses. After a power cut, the log may count as corrupt.
 */
export type SyncTiming = "now" | "deferred" | "never";

/** The operations that concern appends whose sync is deferred. */
export interface DeferredAppends {
  readonly durability: Durability;
  /**
   * Resolves once all deferred appends that have begun are on disk.
   *
   * A periodic sync saves flushes in two ways. It is not recorded in `end.mark`, so damage to its appends
   * counts as a loss instead of as corruption. It also syncs the file's modification time, for which ext4
   * would otherwise commit its journal separately every five seconds.
   */
  sync(options?: { readonly isPeriodic: boolean }): Promise<void>;
  /**
   * Returns whether an earlier run deferred appends and did not close the log. This stays true across
   * restarts until `acceptLoss` is called, and no sync is deferred until then.
   */
  mayHaveLostEntries(): boolean;
  acceptLoss(): Promise<void>;
}

/** The part of a Raft Ready that must be persisted. It is written atomically, as one checksummed frame. */
export interface LogAppend {
  /**
   * The contiguous entries to append. If the first index is at or below `lastIndex()`, the existing entries
   * from that index onwards are replaced.
   */
  readonly entries: readonly RaftEntry[];
  /** The new Raft hard state, if it changed. */
  readonly hardState?: HardState;
  /**
   * The metadata of a newly installed snapshot, if any. The log discards its existing entries and restarts
   * after the snapshot.
   */
  readonly snapshot?: SnapshotMeta;
}

/** The log's state when it was opened. */
export interface RecoveredLog {
  readonly hardState: HardState;
  /**
   * The index, term and membership of the last entry that was compacted away. The log starts after that
   * entry. It is `null` if the log was never bootstrapped.
   */
  readonly snapshot: SnapshotMeta | null;
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /**
   * The number of bytes truncated because the last write was incomplete, or 0. That write was never
   * acknowledged.
   */
  readonly tornBytes: number;
}

/**
 * Detects and removes corrupt log files on a running node. The node has already applied a file's entries, so
 * the file can be deleted once a snapshot covers them.
 */
export interface LogRepairs {
  /**
   * Enables corruption tracking: from now on, `load` and `scrub` record each corrupt file that they find and
   * call `listener`.
   */
  onDamage(listener: () => void): void;
  /** Returns the paths of the log files found to be corrupt. */
  damaged(): readonly string[];
  /** Reads every log file once to check for corruption, throttled by `pace`. */
  scrub(pace: Pace): Promise<void>;
  /**
   * Stops appending to corrupt log files, and deletes those whose entries are compacted. Returns false while
   * any corrupt file remains.
   */
  dropDamaged(): Promise<boolean>;
}

export interface LogStore {
  /** The operations that detect and remove corrupt log files. An in-memory log does not have them. */
  readonly repairs?: LogRepairs;
  /** An in-memory log never defers a sync, and does not have these operations. */
  readonly deferred?: DeferredAppends;

  /**
   * Scans and verifies the whole log, and truncates an incomplete last write. Must be called once, before any
   * other method. Throws `log_corrupt` for a bad record in the middle of the log, which is never truncated,
   * and `log_version` if the format is too new.
   */
  open(): Promise<RecoveredLog>;

  /** Returns the index of the first readable entry, or `lastIndex() + 1` if the log has no entries. */
  firstIndex(): LogIndex;

  /** Returns the index of the last entry, or the last compacted index if the log has no entries. */
  lastIndex(): LogIndex;

  /**
   * Returns the term of entry `index`, which must be between `firstIndex() - 1` and `lastIndex()`. Throws
   * `log_compacted` below that range, and `log_unavailable` above it.
   */
  term(index: LogIndex): Term;

  /**
   * Returns as many of the entries in [`lo`, `hi`) as fit in `bytesMax` payload bytes, but at least one.
   * Throws `log_compacted` if `lo < firstIndex()`, and `log_unavailable` if `hi > lastIndex() + 1`.
   */
  entries(lo: LogIndex, hi: LogIndex, bytesMax: number): readonly RaftEntry[];

  /**
   * Returns the indexes of the log's membership changes in [`lo`, `hi`), in ascending order, without disk
   * access. The range may extend beyond the log.
   */
  membershipChanges(lo: LogIndex, hi: LogIndex): readonly LogIndex[];

  /**
   * Returns whether the entries from `index` onwards are in memory, so that reading them needs no disk
   * access.
   */
  isCached(index: LogIndex): boolean;

  /**
   * Asynchronously reads entry `lo` and roughly `bytes` bytes of following entries, as they were at the time
   * of the call. Rejects with `log_compacted`, `log_unavailable`, `log_corrupt` or `disk_failed`.
   */
  load(lo: LogIndex, bytes: number): Promise<readonly RaftEntry[]>;

  /**
   * Appends `batch` to the log, and resolves after fsync unless `timing` says otherwise.
   *
   * If it rejects with `disk_full` or `disk_failed`, the node must stop: all later appends and compactions
   * fail, although reads still return the acknowledged entries. It rejects with `invariant`, and writes
   * nothing, if the batch would leave a gap, overwrite a compacted entry, or commit beyond the last entry.
   */
  append(batch: LogAppend, timing?: SyncTiming): Promise<void>;

  /**
   * Discards the entries up to and including `marker.index`, but remembers that entry's term. A durable
   * snapshot must cover the entries, and `marker.index` must not exceed `lastIndex()`.
   */
  compact(marker: SnapshotMeta): Promise<void>;

  /**
   * Returns the size, including framing, of all uncompacted entries, or only of those from index `from`
   * onwards. Returns 0 if there are none.
   */
  bytes(from?: LogIndex): number;

  /**
   * Starts replacing all files of the Raft log, so that no copy of deleted data remains in them. The log
   * stops writing to its current files, and deletes the old files that it kept for reuse.
   *
   * The current files can be deleted only after their entries are compacted. The returned function tries to
   * delete them, and returns whether all are gone. An in-memory log does not have this method.
   */
  retireFiles?(): Promise<() => Promise<boolean>>;

  /** Waits for the current write and closes the log. No method may be called afterwards. */
  close(): Promise<void>;
}
