/**
 * The interface of the application that Raft replicates. The application receives opaque payloads in the same
 * order on every node, and turns them into state. Only the Ready loop calls `apply` and `restore`, one call
 * at a time.
 */

import type { LogIndex, Term } from "./base/types.ts";
import type { SnapshotSink, SnapshotSource } from "./log/snapshot-store.ts";

/**
 * A committed log entry, as passed to the state machine. `data` is empty for a new leader's no-op entry and
 * for membership changes.
 */
export interface CommittedEntry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly data: Uint8Array;
}

/**
 * A consistent view of the whole state at one log index, which stays unchanged while it is written to a
 * snapshot.
 */
export interface PinnedState {
  /**
   * The index of the last log entry reflected in this frozen view of the state. The state up to that entry is
   * already on disk, so a restart need not replay those entries.
   */
  readonly index: LogIndex;
  /**
   * Writes this frozen view of the state to `sink` as the files of a snapshot. The state machine may keep
   * applying new entries meanwhile.
   */
  write(sink: SnapshotSink): Promise<void>;
  /**
   * Releases this frozen view of the state when the snapshot no longer needs it. Called once, whether or not
   * `write` succeeded.
   */
  release(): void;
}

export interface StateMachine {
  /**
   * The index of the last entry whose effects survive a restart. At startup, the entries after it are applied
   * again.
   */
  readonly durableIndex: LogIndex;

  /**
   * Applies committed entries synchronously, in order, and exactly once. A failed command must produce a
   * result instead of throwing, because an exception stops the node. `data` never changes, so it may be
   * retained without a copy.
   */
  apply(entries: readonly CommittedEntry[]): void;

  /**
   * Lets the state machine apply backpressure. Called after each entry, because a small entry can cause a lot
   * of work. If it returns a promise, no entries are applied until the promise resolves, although replication
   * continues. The promise never rejects.
   */
  rest?(): Promise<void> | null;

  /**
   * Returns whether `apply` can decode this payload. The leader checks before it appends a peer's proposal,
   * because an undecodable entry would stop every node, again at each restart. Never throws, and does not
   * change the state. `data` may be retained without a copy.
   */
  canRead(data: Uint8Array): boolean;

  /**
   * Makes the applied state durable, and returns a consistent view of it for a snapshot. Only one view is
   * held at a time.
   */
  pin(): Promise<PinnedState>;

  /**
   * Returns whether `snapshot` should be replaced to free disk space, even if no entry has been applied since
   * it was taken. That is the case if its files hold much data that the state machine has since deleted.
   * Called periodically.
   */
  hasOutgrown(snapshot: SnapshotSource): boolean;

  /**
   * Replaces the whole state with a snapshot's contents. `apply` is not called until this resolves. Throws
   * `snapshot_corrupt`.
   */
  restore(source: SnapshotSource): Promise<void>;
}
