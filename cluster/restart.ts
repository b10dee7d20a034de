/** Reconciles log, newest snapshot and state machine at a start. If data is missing, the start fails and names it. */
import { assertInvariant, DAMAGE_REMEDY } from "../common/errors.js";
import { ClusterError } from "./base/errors.js";
import {
  type ConfState,
  EntryKind,
  type HardState,
  type LogIndex,
  type NodeId,
  type Roster,
  type SnapshotMeta,
} from "./base/types.js";
import { changeOf } from "./log/change-data.js";
import type { LogStore, RecoveredLog } from "./log/log-store.js";
import type { SnapshotStore } from "./log/snapshot-store.js";
import type { Membership } from "./membership.js";
import type { StateMachine } from "./state-machine.js";

export interface Stores {
  readonly log: LogStore;
  readonly snapshots: SnapshotStore;
  readonly machine: StateMachine;
  /** The state comes from a backup: without a log, a new group begins from it. */
  readonly isRestored?: boolean;
}

export interface Restart {
  readonly hardState: HardState;
  /** The index of the adopted membership; the loop replays every change after it. */
  readonly from: LogIndex;
  /** The snapshot for members that are far behind: in a new group, the founding marker. `null` without a log. */
  readonly offer: SnapshotMeta | null;
}

/**
 * Opens log and snapshots, begins a new group with `founding` where there is none (`null`: waits for one), restores the machine where
 * the log does not reach back to it, adopts the membership. Throws `log_corrupt`, `log_version`, `snapshot_corrupt`, `disk_failed`.
 */
export async function restart(
  stores: Stores,
  founding: ConfState | null,
  membership: Membership,
): Promise<Restart> {
  let recovered = await stores.log.open();
  await stores.snapshots.open();
  if (recovered.snapshot === null) recovered = await bootstrap(stores, founding, recovered);
  recovered = await recoverMachine(stores, recovered);
  const from = adoptMembership(stores, recovered, membership);
  // An applied entry was committed, even if the log's commit index is lower.
  const commit = Math.max(recovered.hardState.commit, stores.machine.durableIndex);
  const offer = stores.snapshots.latest()?.meta ?? recovered.snapshot;
  return { hardState: { ...recovered.hardState, commit }, from, offer };
}

/** A new group begins from a snapshot at index 1, or at that of its restored state, so that every later member starts from the same base (engine rule 4). */
async function bootstrap(
  { log, machine, snapshots, isRestored = false }: Stores,
  founding: ConfState | null,
  recovered: RecoveredLog,
): Promise<RecoveredLog> {
  const founded = founding === null ? 0 : (snapshots.latest()?.meta.index ?? 0);
  const held = Math.max(machine.durableIndex, founded);
  if (held > 0 && !isRestored) {
    throw new ClusterError(
      "log_corrupt",
      `the state holds entry ${held} but there is no log: the log directory was lost; ${DAMAGE_REMEDY}`,
    );
  }
  if (founding === null) return recovered;
  const index = Math.max(1, held);
  const snapshot = { index, term: 1, confState: founding };
  const hardState = { term: 1, vote: "", commit: index };
  await log.append({ entries: [], hardState, snapshot });
  return { ...recovered, hardState, snapshot, firstIndex: index + 1, lastIndex: index };
}

/** The log must reach back to what the state machine holds; where it does not, the newest snapshot fills the gap. */
async function recoverMachine(
  { log, machine, snapshots }: Stores,
  recovered: RecoveredLog,
): Promise<RecoveredLog> {
  const needed = recovered.firstIndex - 1;
  if (machine.durableIndex >= needed || needed <= 1) return recovered;
  const newest = snapshots.latest();
  if (newest === null || newest.meta.index < needed) {
    throw new ClusterError(
      "log_corrupt",
      `the state ends at entry ${machine.durableIndex}, the log begins after ${needed}, and no snapshot covers what is between; ${DAMAGE_REMEDY}`,
    );
  }
  await newest.verify();
  const begun = await beginBehind(newest.meta, log, recovered);
  await machine.restore(newest);
  assertInvariant(
    machine.durableIndex === newest.meta.index,
    "a restored state stands elsewhere than its snapshot",
  );
  return begun;
}

/**
 * Restarts the log after the snapshot, unless the log has the snapshot's entry. It lacks the entry after a crash between
 * receiving and installing a snapshot; its conflicting entries were never committed. Must precede the restore, because a
 * state ahead of its log counts as damage.
 */
async function beginBehind(
  snapshot: SnapshotMeta,
  log: LogStore,
  recovered: RecoveredLog,
): Promise<RecoveredLog> {
  const { index } = snapshot;
  if (index <= recovered.lastIndex && log.term(index) === snapshot.term) return recovered;
  const { term, vote } = recovered.hardState;
  const isLater = snapshot.term > term;
  const hardState = { term: isLater ? snapshot.term : term, vote: isLater ? "" : vote, commit: index };
  await log.append({ entries: [], hardState, snapshot });
  return { ...recovered, hardState, snapshot, firstIndex: index + 1, lastIndex: index };
}

/** Adopts the membership of the log's base, or of the newest snapshot if that is later and applied. Returns its index. */
function adoptMembership(
  { machine, snapshots }: Stores,
  { snapshot, lastIndex }: RecoveredLog,
  membership: Membership,
): LogIndex {
  if (machine.durableIndex > lastIndex) {
    throw new ClusterError(
      "log_corrupt",
      `the state holds entry ${machine.durableIndex} but the log ends at ${lastIndex}: the log lost its end; ${DAMAGE_REMEDY}`,
    );
  }
  if (snapshot === null) return 0;
  membership.reset(snapshot.index, snapshot.confState);
  const newest = snapshots.latest()?.meta;
  if (newest === undefined || newest.index <= snapshot.index || newest.index > machine.durableIndex) {
    return snapshot.index;
  }
  membership.changed(newest.index, newest.confState);
  return newest.index;
}

const PAGE_BYTES = 1024 * 1024;

/**
 * Each member's latest tag in the entries above `from`. The leader saw these tags in handshakes, so they hold even if the
 * entries never commit, and reveal a wiped member while the stored commit index still lags. Reads the log only while the
 * roster lacks a tag.
 */
export function tagsInLog(
  log: LogStore,
  from: LogIndex,
  roster: Roster,
): ReadonlyMap<NodeId, { readonly tag: string; readonly peer: string }> {
  const tags = new Map<NodeId, { readonly tag: string; readonly peer: string }>();
  if (Object.values(roster.members).every(({ tag }) => tag !== "")) return tags;
  const last = log.lastIndex();
  for (let lo = Math.max(from + 1, log.firstIndex()); lo <= last; ) {
    const entries = log.entries(lo, last + 1, PAGE_BYTES);
    for (const entry of entries) {
      const change = entry.kind === EntryKind.ConfChange ? changeOf(entry) : null;
      if (change?.member != null && change.member.tag !== "") tags.set(change.id, change.member);
    }
    lo += entries.length;
  }
  return tags;
}
