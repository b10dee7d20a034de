/**
 * Prepares a state to found a new cluster, after a restore or a recovery. The old cluster may have gone on beyond this state,
 * so none of its later numbers may be mistaken for a new one. Connections stay: they end as after a crash of all nodes, so
 * that wills and expiry count from the new start.
 */

import { DEADLINES_SINCE } from "./behaviour.js";
import { pausePushes } from "./consumers/rules/consumer-changes.js";
import { CHANGED_PROGRESS } from "./sessions/session-state.js";
import type { State } from "./state.js";
import { retireTag } from "./stream/rules/stream-commands.js";

/** More changes of access than the old cluster can have made since. */
const REVISIONS_SKIPPED = 2 ** 32;

/** Deterministic, so that all founders get the same state. May be repeated. */
export function leaveCluster(state: State): void {
  // The first leader draws the next tag, as in any new cluster.
  retireTag(state);
  // A new node may have an old id and a lower incarnation.
  state.origins.reset();
  for (const session of state.sessions.page(0, state.sessions.size)) {
    // The client may have released these since. Its next message with such an identifier would pass for a repeat and be lost.
    for (const packetId of [...session.incoming]) {
      session.releaseIncoming(packetId);
      state.sessions.touch(session, CHANGED_PROGRESS);
    }
  }
  pausePushes(state, (consumer) => state.consumers.store(consumer));
  // A new node may have the id and the incarnation of an old one. From behaviour 7 the genesis releases them.
  if (state.behaviour < DEADLINES_SINCE) state.presences.releaseAll(null, state.timeMs);
  const { access } = state;
  if (!access.isClosed) return;
  // A new password ends only the cookies of lower revisions.
  access.revision += REVISIONS_SKIPPED;
  state.accessRecords.touch({ op: "set-key", key: access.key });
}
