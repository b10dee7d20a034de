/** Declares the presence feature, which also publishes client connect and disconnect events. */

import { type Feature, isAdmin, NO_GROWTH } from "../../feature.ts";
import {
  ANNOUNCE_CLIENTS_CODEC,
  END_PRESENCE_CODEC,
  HOLD_PRESENCE_CODEC,
  RELEASE_PRESENCE_CODEC,
} from "../codec.ts";
import type { PresenceCommand } from "../commands.ts";
import type { PresenceTable } from "../presences.ts";
import { ANNOUNCE_GROWTH, HOLD_GROWTH } from "./growth.ts";
import {
  applyAnnounceClients,
  applyEndPresence,
  applyHold,
  applyReleasePresence,
  endDuePresences,
} from "./presence-commands.ts";

interface PresenceQueries {
  readonly presences: Pick<PresenceTable, "size" | "holders" | "announcesClients" | "byTopic" | "all">;
}

export const PRESENCE = {
  commands: {
    "hold-presence": {
      codec: HOLD_PRESENCE_CODEC,
      isAuthorized: ({ access }, identity, { topic, clientId }) =>
        access.permissionsOf(identity, clientId).mayWrite(topic, clientId),
      growth: HOLD_GROWTH,
      outlivesDeadline: () => false,
      apply: applyHold,
    },
    "release-presence": {
      codec: RELEASE_PRESENCE_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => true,
      apply: applyReleasePresence,
    },
    "end-presence": {
      codec: END_PRESENCE_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => true,
      apply: applyEndPresence,
    },
    "announce-clients": {
      codec: ANNOUNCE_CLIENTS_CODEC,
      isAuthorized: isAdmin,
      growth: ANNOUNCE_GROWTH,
      outlivesDeadline: () => false,
      apply: applyAnnounceClients,
    },
  },
  stored: ["presences"],
  loader: (state) => ({
    take: (record) => state.presences.take(record),
    finish: () => state.presences.loaded(state.nextSource),
  }),
  memoryBytes: ({ presences }) => presences.memoryBytes,
  nextDueMs: ({ presences }) => presences.nextDueMs(),
  dueNeedsCapacity: true,
  runDue: endDuePresences,
  queries: ({ presences }): PresenceQueries => ({ presences }),
  metrics(metrics, view) {
    metrics.gauge(
      "presences",
      "Active presence topics, including those in their grace period after a disconnect",
      () => view().presences.size,
    );
    metrics.gauge(
      "presence_holders",
      "Connections that keep a presence topic active",
      () => view().presences.holders,
    );
  },
} satisfies Feature<PresenceCommand, PresenceQueries>;
