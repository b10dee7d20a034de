/**
 * The in-memory state of the Raft log: the hard state, the last compacted index, and each entry's term and
 * file location. It does no I/O. Both startup recovery and new appends update this state.
 *
 * The functions that validate appends and compactions are also used by the tests' in-memory log.
 */
import { assertInvariant, invariantError } from "../../common/errors.ts";
import { ClusterError } from "../base/errors.ts";
import {
  EMPTY_HARD_STATE,
  type HardState,
  type LogIndex,
  type SnapshotMeta,
  type Term,
} from "../base/types.ts";
import { EntryIndex } from "./entry-index.ts";
import type { LogAppend } from "./log-store.ts";

/** The properties of a Raft log that are needed to validate an append or a compaction. */
export interface LogBounds {
  readonly hardState: HardState;
  readonly snapshot: SnapshotMeta | null;
  readonly lastIndex: LogIndex;
}

function baseOf(snapshot: SnapshotMeta | null): LogIndex {
  return snapshot?.index ?? 0;
}

/**
 * Throws `invariant` if appending `batch` would leave a gap in the log, overwrite a compacted entry, or put
 * the commit index beyond the last entry.
 */
export function checkAppend(log: LogBounds, batch: LogAppend): void {
  const { entries, hardState, snapshot } = batch;
  const base = baseOf(snapshot ?? log.snapshot);
  let last = snapshot?.index ?? log.lastIndex;
  const first = entries[0]?.index;
  if (first !== undefined) {
    if (first <= base) throw invariantError(`entry ${first} is appended at or below the log's base ${base}`);
    if (first > last + 1) throw invariantError(`entry ${first} is appended after ${last}: a hole`);
    last = first - 1;
    for (const entry of entries) {
      last += 1;
      if (entry.index !== last)
        throw invariantError(`entry ${entry.index} is appended where ${last} belongs`);
    }
  }
  const commit = hardState?.commit ?? log.hardState.commit;
  if (commit > last) throw invariantError(`entry ${commit} is committed and the log ends at ${last}`);
}

/**
 * Returns whether compacting the log up to `marker` would remove any entries. Throws `invariant` if the
 * marker is beyond the end of the log or has the wrong term.
 */
export function checkCompact(log: LogBounds, marker: SnapshotMeta, term: (index: LogIndex) => Term): boolean {
  if (marker.index <= baseOf(log.snapshot)) return false;
  assertInvariant(
    marker.index <= log.lastIndex,
    `the log ends at ${log.lastIndex}, before the marker ${marker.index}`,
  );
  assertInvariant(term(marker.index) === marker.term, `the marker at ${marker.index} has another term`);
  return true;
}

/**
 * Checks that the log has the term of entry `index`. Throws `log_compacted` below `firstIndex - 1`, and
 * `log_unavailable` above `lastIndex`.
 */
export function checkTerm(index: LogIndex, firstIndex: LogIndex, lastIndex: LogIndex): void {
  if (index < firstIndex - 1) {
    throw new ClusterError("log_compacted", `entry ${index} was compacted: the log begins at ${firstIndex}`);
  }
  if (index > lastIndex) {
    throw new ClusterError("log_unavailable", `entry ${index} is not in the log, which ends at ${lastIndex}`);
  }
}

/** Throws `log_compacted` or `log_unavailable` unless the log contains all entries in [`lo`, `hi`). */
export function checkRange(lo: LogIndex, hi: LogIndex, firstIndex: LogIndex, lastIndex: LogIndex): void {
  if (lo > hi) throw invariantError(`entries from ${lo} to ${hi} were asked for`);
  if (lo < firstIndex) {
    throw new ClusterError("log_compacted", `entry ${lo} was compacted: the log begins at ${firstIndex}`);
  }
  if (hi > lastIndex + 1) {
    throw new ClusterError(
      "log_unavailable",
      `entry ${hi - 1} is not in the log, which ends at ${lastIndex}`,
    );
  }
}

export class LogState implements LogBounds {
  hardState: HardState;
  snapshot: SnapshotMeta | null;
  /**
   * The lookup table from a Raft log index to that entry's term and location on disk. It covers the whole log
   * once startup recovery has finished.
   */
  readonly index: EntryIndex;

  constructor(
    hardState: HardState = EMPTY_HARD_STATE,
    snapshot: SnapshotMeta | null = null,
    lastIndex: LogIndex = 0,
  ) {
    this.hardState = hardState;
    this.snapshot = snapshot;
    this.index = new EntryIndex(lastIndex + 1);
  }

  get base(): LogIndex {
    return baseOf(this.snapshot);
  }

  get firstIndex(): LogIndex {
    return this.base + 1;
  }

  get lastIndex(): LogIndex {
    return this.index.next - 1;
  }

  /**
   * Returns the term of entry `index`. Throws `log_compacted` or `log_unavailable` if the index is out of
   * range.
   */
  term(index: LogIndex): Term {
    checkTerm(index, this.firstIndex, this.lastIndex);
    return index === this.base ? (this.snapshot?.term ?? 0) : this.index.term(index);
  }

  /** Discards all entries, and restarts the log after an installed snapshot. */
  install(snapshot: SnapshotMeta): void {
    this.snapshot = snapshot;
    this.index.reset(snapshot.index + 1);
  }

  /** Discards the entries up to and including `marker.index`, and keeps the later ones. */
  compact(marker: SnapshotMeta): void {
    this.snapshot = marker;
    this.index.dropThrough(marker.index);
  }

  /** Discards the entry at index `first` and all later entries, so that they can be replaced. */
  cutFrom(first: LogIndex): void {
    if (first < this.index.first) this.index.reset(first);
    else this.index.cutFrom(first);
  }
}
