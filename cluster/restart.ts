/**
 * Reconciles the log, the newest snapshot and the state machine at startup. If data is missing, startup fails
 * with an error that says which.
 */
import { assertInvariant, DAMAGE_REMEDY } from "../common/errors.ts";
import { ClusterError } from "./base/errors.ts";
import type { ConfState, HardState, LogIndex, NodeId, Roster, SnapshotMeta } from "./base/types.ts";
import { changeOf } from "./log/change-data.ts";
import type { LogStore, RecoveredLog } from "./log/log-store.ts";
import type { SnapshotStore } from "./log/snapshot-store.ts";
import type { RaftMembership } from "./membership.ts";
import type { StateMachine } from "./state-machine.ts";

export interface Stores {
  readonly log: LogStore;
  readonly snapshots: SnapshotStore;
  readonly machine: StateMachine;
  /**
   * Whether the state was restored from a backup. If so and there is no log, a new Raft group is bootstrapped
   * from that state.
   */
  readonly isRestored?: boolean;
}

export interface Restart {
  readonly hardState: HardState;
  /**
   * The log index after which entries must be replayed at startup. The cluster membership was loaded as of
   * this index, so replaying the later entries brings it up to date.
   */
  readonly from: LogIndex;
  /**
   * The metadata of the snapshot that this node, as leader, offers to followers that are far behind. In a new
   * cluster, it describes the initial state. It is `null` if the node has no Raft log yet.
   */
  readonly offer: SnapshotMeta | null;
}

/**
 * Opens the Raft log and the snapshots at startup, and loads the cluster membership into `membership`.
 *
 * A node without a log creates a new cluster with the members in `founding`, or waits to join a cluster if
 * `founding` is `null`. If the state machine is too far behind to catch up from the log, it is restored from
 * a snapshot.
 *
 * Throws `log_corrupt`, `log_version`, `snapshot_corrupt` or `disk_failed`.
 */
export async function restart(
  stores: Stores,
  founding: ConfState | null,
  membership: RaftMembership,
): Promise<Restart> {
  let recovered = await stores.log.open();
  await stores.snapshots.open();
  if (recovered.snapshot === null) recovered = await bootstrap(stores, founding, recovered);
  recovered = await recoverMachine(stores, recovered);
  const from = adoptMembership(stores, recovered, membership);
  // The commit index on disk may be out of date. Only committed entries are ever applied, so raise it to at
  // least the last entry that the state machine has applied.
  const commit = Math.max(recovered.hardState.commit, stores.machine.durableIndex);
  const offer = stores.snapshots.latest()?.meta ?? recovered.snapshot;
  return { hardState: { ...recovered.hardState, commit }, from, offer };
}

/**
 * Creates the Raft log of a new cluster whose members are `founding`. The log starts as if it had been
 * compacted up to index 1, or up to the last index of a restored backup.
 *
 * A member that joins later therefore cannot catch up from the log alone, and is sent a snapshot. That gives
 * it the initial state and membership, which are in no log entry.
 */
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

/**
 * Restores the state machine from the newest snapshot if the log no longer has the entries that it needs.
 * Throws `log_corrupt` if no snapshot covers the gap.
 */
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
  const begun = await resetLogToSnapshot(newest.meta, log, recovered);
  await machine.restore(newest);
  assertInvariant(
    machine.durableIndex === newest.meta.index,
    "a restored state is not at its snapshot's index",
  );
  return begun;
}

/**
 * Discards the Raft log unless it contains the last entry of `snapshot`, as Raft's InstallSnapshot requires.
 * The log then continues after the snapshot. Startup does this in case a crash interrupted the snapshot's
 * installation.
 *
 * Call this before restoring the state machine from the snapshot. The state on disk must never be ahead of
 * the log, because startup treats that as corruption.
 */
async function resetLogToSnapshot(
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

/**
 * Loads the saved cluster membership into `membership` at startup, and returns the log index at which it was
 * saved.
 *
 * The Raft log stores the membership as of its last compaction. A newer snapshot's membership takes
 * precedence, provided that the state machine has applied the log up to that snapshot.
 */
function adoptMembership(
  { machine, snapshots }: Stores,
  { snapshot, lastIndex }: RecoveredLog,
  membership: RaftMembership,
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

/**
 * Searches the Raft log after index `from` for each member's address (`peer`) and the random id of its data
 * directory (`tag`). A member that later presents a different id has lost its disk. Uncommitted entries count
 * too, because each member reported its own id.
 *
 * Skips the search, and returns an empty map, if the member list `roster` already has all these ids.
 */
export function tagsInLog(
  log: LogStore,
  from: LogIndex,
  roster: Roster,
): ReadonlyMap<NodeId, { readonly tag: string; readonly peer: string }> {
  const tags = new Map<NodeId, { readonly tag: string; readonly peer: string }>();
  if (Object.values(roster.members).every(({ tag }) => tag !== "")) return tags;
  for (const index of log.membershipChanges(from + 1, log.lastIndex() + 1)) {
    const [change] = log.entries(index, index + 1, 0).map(changeOf);
    if (change?.member != null && change.member.tag !== "") tags.set(change.id, change.member);
  }
  return tags;
}
