/**
 * Compares a leader's messages with this member's log, to notice that one of the two has lost entries. Raft
 * assumes that this never happens, but it does when a data directory is reverted to an earlier state.
 */
import { ClusterError } from "../base/errors.ts";
import { type LogIndex, MSG_APPEND, MSG_HEARTBEAT, type PeerMessage } from "../base/types.ts";
import type { EngineState } from "./patches/engine-state.ts";

/**
 * Returns what the engine may process of a peer's message, or `null` to drop it. Throws `log_diverged` if the
 * leader and this member have committed different entries.
 */
export function checkLeaderMessage(state: EngineState, message: PeerMessage): PeerMessage | null {
  const conflict = findConflict(state, message);
  if (conflict === null) return withVerifiedCommit(state, message);
  // A deposed leader can hold a conflicting entry without any loss, but it can never commit that entry.
  if (conflict > message.commit) return null;
  throw new ClusterError(
    "log_diverged",
    `node ${message.to} has committed log entries from ${conflict} to ${state.commit} that the leader, node ${message.from}, lacks. ` +
      "Another member has probably been reverted to a disk snapshot, and this data directory may hold the only copy of acknowledged messages. " +
      "Copy it before you start this node again. To keep its data, stop all members and run jangada recover on it (docs/storage/backup.md). " +
      `To keep the others' data, run "jangada cluster remove ${message.to}" at another member, and start with --join, a new --node-id and an empty --data-dir`,
  );
}

/**
 * Returns `message`, but without the commit index of a heartbeat that cannot be verified. A heartbeat relies
 * on the leader's record of this log, and after a revert other entries may be at those indexes. Only a log
 * that ends in the leader's term is certain to match. Any other gets the commit index with the next append.
 */
function withVerifiedCommit(state: EngineState, message: PeerMessage): PeerMessage {
  const isUnverified = message.kind === MSG_HEARTBEAT && state.lastTerm !== message.term;
  return isUnverified ? { ...message, commit: 0 } : message;
}

/**
 * Returns the index at which an append contradicts an entry that this member knows to be committed, or `null`
 * if it does not. The engine would acknowledge such an append without comparing it.
 */
function findConflict(state: EngineState, message: PeerMessage): LogIndex | null {
  const committed = state.commit;
  if (message.kind !== MSG_APPEND || message.index >= committed || message.term < state.term) return null;
  const sent = [{ index: message.index, term: message.logTerm }, ...message.entries];
  const committedTerm = state.termAt(committed);
  const conflict = sent.find(({ index, term }) => {
    if (index > committed) return false;
    // The term of a compacted entry is unknown, but terms never decrease along a log.
    const ownTerm = state.termAt(index);
    return ownTerm === 0 ? term > committedTerm : term !== ownTerm;
  });
  return conflict?.index ?? null;
}
