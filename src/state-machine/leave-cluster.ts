/**
 * Prepares a state for starting a new cluster after a restore or a recovery. The old cluster may have
 * continued beyond this state, so ids that it issued later must not be mistaken for new ones. Connections
 * stay in the state and are closed as after a crash of all nodes, so that will delays and session expiry
 * count from the new startup.
 */

import { DEADLINES_SINCE } from "./cluster-version.js";
import { pausePushes } from "./consumers/rules/consumer-changes.js";
import { CHANGED_PROGRESS } from "./sessions/session-state.js";
import type { State } from "./state.js";
import { retireTag } from "./stream/rules/stream-commands.js";

/**
 * The amount added to the revision number of the access rules when a cluster is restored from a backup. It is
 * large enough to skip every revision that the original cluster can have reached after the backup.
 */
const REVISIONS_SKIPPED = 2 ** 32;

/**
 * Detaches a state from the cluster that produced it. It is deterministic, so that all founding members get
 * the same state, and it is safe to call again.
 */
export function leaveCluster(state: State): void {
  // Retire the stream tag that is part of event ids. The first leader generates a new tag, as in any new
  // cluster.
  retireTag(state);
  // Reset the deduplication of proposals, because a new node may have an old node's id and a lower
  // incarnation.
  state.origins.reset();
  for (const session of state.sessions.page(0, state.sessions.size)) {
    // Forget the packet identifiers of incoming QoS 2 messages, which the client may have released since. A
    // new message that reuses one would otherwise be dropped as a duplicate.
    for (const packetId of [...session.incoming]) {
      session.releaseIncoming(packetId);
      state.sessions.touch(session, CHANGED_PROGRESS);
    }
  }
  pausePushes(state, (consumer) => state.consumers.store(consumer));
  // Treat all clients in presence topics as disconnected. A node of the new cluster may have the same id and
  // restart count as an old one, so the old connections would seem to be alive. From cluster version 7, the
  // new cluster's `genesis` command does this instead.
  if (state.clusterVersion < DEADLINES_SINCE) state.presences.releaseAll(null, state.timeMs);
  const { access } = state;
  if (!access.isClosed) return;
  // Move the revision of the access rules beyond any that the old cluster can have reached. A password change
  // invalidates only login cookies with a lower revision, so cookies from the old cluster could otherwise
  // survive it.
  access.revision += REVISIONS_SKIPPED;
  state.accessRecords.touch({ op: "set-key", key: access.key });
}
