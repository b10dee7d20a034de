/**
 * Prepares a restored or recovered state for starting a new cluster. The old cluster may have kept running
 * after this state was saved, so the ids that it issued then must not be mistaken for ids of the new cluster.
 *
 * MQTT sessions are left marked as connected. The new cluster disconnects them when it starts, as it would
 * after a crash, so Will Delay and Session Expiry Intervals count from that startup.
 */

import { DEADLINES_SINCE } from "./replay-rules.ts";
import { CHANGED_PROGRESS } from "./sessions/session-state.ts";
import type { State } from "./state.ts";
import { retireTag } from "./stream/rules/stream-commands.ts";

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
  // Stop using the old cluster's random suffix for event ids, so that old and new ids cannot be confused. The
  // new cluster's first leader generates a new suffix.
  retireTag(state);
  // Forget which proposals each node has had applied. A node of the new cluster may have an old node's id but
  // a lower restart count, so its proposals would look old and be dropped as duplicates.
  state.origins.reset();
  for (const session of state.sessions.page(0, state.sessions.size)) {
    // Forget which of the client's QoS 2 publishes await a PUBREL. The client may have sent the PUBREL after
    // the backup was taken. A new message that reuses the packet identifier would then be dropped as a
    // duplicate.
    for (const packetId of [...session.incoming]) {
      session.releaseIncoming(packetId);
      state.sessions.touch(session, CHANGED_PROGRESS);
    }
  }
  for (const stateCopied of state.hooks.stateCopied) stateCopied(state, true);
  // Mark all clients as offline, because they were connected to the old cluster. Otherwise their retained
  // "online" messages could stay forever, since a new node can be mistaken for the one that served them. From
  // cluster version 7 (`DEADLINES_SINCE`), the new cluster does this when it starts.
  if (state.clusterVersion < DEADLINES_SINCE) state.presences.releaseAll(null, state.timeMs);
  const { access } = state;
  if (!access.isClosed) return;
  // Each login cookie records the revision of the access rules at login, and a password change invalidates
  // only cookies with a lower revision. The old cluster may have issued cookies at revisions newer than this
  // state. Skip past all of those, so that a password change invalidates these cookies too.
  access.revision += REVISIONS_SKIPPED;
  state.accessRecords.touch({ op: "set-key", key: access.key });
}
