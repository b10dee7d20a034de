/**
 * Port: the application that replication drives. Opaque bytes come in one agreed order; the application turns them into
 * state. The Ready loop is the only caller of `apply` and `restore`, one call at a time.
 */

import type { LogIndex, Term } from "./base/types.js";
import type { SnapshotSink, SnapshotSource } from "./log/snapshot-store.js";

/** A committed entry as the state machine sees it. `data` is empty for a new leader's entry and for membership changes. */
export interface CommittedEntry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly data: Uint8Array;
}

/** The whole state as of one index, held still while it is written out. */
export interface PinnedState {
  /** Every entry up to this one is in the pinned state, and is durable without the log. */
  readonly index: LogIndex;
  /** Writes the pinned state; `apply` may go on meanwhile. */
  write(sink: SnapshotSink): Promise<void>;
  /** Releases the pinned state. Called once, whether or not `write` worked. */
  release(): void;
}

export interface StateMachine {
  /** The last entry whose effect is there after a restart; entries above it are applied again. Asked once, at start. */
  readonly durableIndex: LogIndex;

  /**
   * Applies committed entries, in order, each exactly once, synchronously. A command's failure is a result, not an
   * exception; an exception stops the node. `data` never changes after the call: it may be kept without a copy.
   */
  apply(entries: readonly CommittedEntry[]): void;

  /**
   * Asked after each entry, because a few bytes of log may have large effects. If it gives a promise, nothing is applied until that
   * resolves, while replication goes on. The promise never rejects.
   */
  rest?(): Promise<void> | null;

  /**
   * Whether `apply` can read this payload. A leader asks before it appends a peer's proposal: a payload that cannot be read
   * would stop every node of the group, at each of its starts. Never throws, changes nothing; `data` may be kept as in
   * `apply`.
   */
  canRead(data: Uint8Array): boolean;

  /** Makes the applied state durable and holds it still for a snapshot. Replication holds one pin at a time. */
  pin(): Promise<PinnedState>;

  /**
   * Whether the newest snapshot holds much data on the disk that the state has deleted, so that a new one, even at the same
   * index, would free space. Called periodically.
   */
  hasOutgrown(snapshot: SnapshotSource): boolean;

  /** Replaces the whole state by a snapshot's. `apply` is not called until it resolves. Throws `snapshot_corrupt`. */
  restore(source: SnapshotSource): Promise<void>;
}
