/**
 * Declares the sessions feature: MQTT sessions, their subscriptions and will messages, and the nodes that
 * serve them.
 */
import { limits } from "../../../base/limits/limits.ts";
import { sinceOfIdentity } from "../../access/codec.ts";
import { BASE_FORMAT_VERSION, WORKER_TIMEOUTS_SINCE } from "../../cluster-version.ts";
import type { SessionOwner } from "../../effects.ts";
import { type Feature, isAdmin, NO_GROWTH } from "../../feature.ts";
import { SAFE_ACCESS_SINCE, STORED_GROUPS_SINCE } from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import {
  ADMIT_EDGE_CODEC,
  CLOSE_SESSION_CODEC,
  DISPLACE_SESSION_CODEC,
  NODE_DOWN_CODEC,
  NODE_UP_CODEC,
  OPEN_SESSION_CODEC,
  PROGRESS_CODEC,
  REAUTHENTICATE_CODEC,
  RELEASE_CODEC,
  SUBSCRIBE_CODEC,
  UNSUBSCRIBE_CODEC,
} from "../codec.ts";
import type { ProgressCommand, SessionCommand } from "../commands.ts";
import type { Session } from "../session-view.ts";
import { OPEN_SESSION_GROWTH, REAUTHENTICATE_GROWTH, SUBSCRIBE_GROWTH } from "./growth.ts";
import { SessionLoader } from "./load.ts";
import { applyAdmitEdge, applyNodeDown, applyNodeUp } from "./node-commands.ts";
import {
  applyClose,
  applyDisplace,
  applyOpen,
  applyProgress,
  applyReauthenticate,
  applyRelease,
} from "./session-commands.ts";
import { settleDue } from "./session-lifecycle.ts";
import { applySubscribe, applyUnsubscribe } from "./subscription-commands.ts";

interface SessionQueries {
  /** Read access to all sessions. A returned session is valid only until the next turn of the event loop. */
  readonly sessions: Pick<
    State["sessions"],
    "size" | "connected" | "subscriptions" | "willBytes" | "awayOf"
  > & {
    byNumber(number: number): Session | undefined;
    byClientId(clientId: string): Session | undefined;
    /** Returns the sessions of distinct users, in order of session number. */
    ofUsers(users: Iterable<string>): readonly Session[];
    /** Returns up to `limit` sessions with a number above `after`, in ascending order. */
    page(after: number, limit: number): readonly Session[];
    /** Returns the sessions in order of client id, or `null` if it must be called again. See `Sessions.inOrder`. */
    inOrder(newMax: number): Iterable<Session> | null;
    watch(watcher: (session: Session) => void): void;
  };
  readonly discardedSessions: Pick<State["discardedSessions"], "of" | "next">;
  readonly endedConnections: Pick<State["endedConnections"], "ownersBefore">;
  readonly wills: Readonly<State["wills"]>;
  readonly nodes: Pick<State["nodes"], "up" | "isUp" | "edgeCount">;
  readonly origins: Pick<State["origins"], "lastOf">;
  /** The sessions that are connected to a process, in no particular order. */
  sessionsAt(owner: SessionOwner): readonly Session[];
  /** The sessions that are connected to any process, in no particular order. */
  connectedSessions(): readonly Session[];
}

const END_SESSIONS = "End unused sessions (`jangada sessions rm CLIENT-ID`), or set `--max-session-expiry`.";

export const SESSIONS = {
  commands: {
    "open-session": {
      since: ({ identity }) => sinceOfIdentity(identity),
      codec: OPEN_SESSION_CODEC,
      isAuthorized: isAdmin,
      growth: OPEN_SESSION_GROWTH,
      outlivesDeadline: () => false,
      apply: applyOpen,
    },
    "close-session": {
      since: ({ blamed }) => (blamed === undefined ? BASE_FORMAT_VERSION : WORKER_TIMEOUTS_SINCE),
      codec: CLOSE_SESSION_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => true,
      apply: applyClose,
    },
    "displace-session": {
      codec: DISPLACE_SESSION_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyDisplace,
    },
    subscribe: {
      codec: SUBSCRIBE_CODEC,
      isAuthorized: isAdmin,
      growth: SUBSCRIBE_GROWTH,
      outlivesDeadline: () => false,
      apply: applySubscribe,
    },
    unsubscribe: {
      codec: UNSUBSCRIBE_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyUnsubscribe,
    },
    release: {
      codec: RELEASE_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyRelease,
    },
    reauthenticate: {
      since: () => SAFE_ACCESS_SINCE,
      codec: REAUTHENTICATE_CODEC,
      isAuthorized: isAdmin,
      growth: REAUTHENTICATE_GROWTH,
      outlivesDeadline: () => false,
      apply: applyReauthenticate,
    },
    progress: {
      since: sinceOfProgress,
      codec: PROGRESS_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => true,
      apply: applyProgress,
    },
    "node-up": {
      codec: NODE_UP_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => true,
      apply: applyNodeUp,
    },
    "node-down": {
      codec: NODE_DOWN_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyNodeDown,
    },
    "admit-edge": {
      codec: ADMIT_EDGE_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyAdmitEdge,
    },
  },
  stored: ["origins", "sessions", "endedConnections", "discardedSessions", "nodes"],
  loader: (state, loading) => new SessionLoader(state, loading),
  memoryBytes: ({ sessions, passes, endedConnections, discardedSessions }) =>
    sessions.memoryBytes + passes.memoryBytes + endedConnections.memoryBytes + discardedSessions.memoryBytes,
  outsideBytes: ({ sessions }) => sessions.willBytes,
  nextDueMs: ({ sessions }) => sessions.nextDueMs(),
  expire({ endedConnections, discardedSessions, timeMs }) {
    endedConnections.expire(timeMs);
    discardedSessions.expire(timeMs);
  },
  runDue: settleDue,
  queries: ({ sessions, endedConnections, discardedSessions, wills, nodes, origins }): SessionQueries => ({
    sessions,
    endedConnections,
    discardedSessions,
    wills,
    nodes,
    origins,
    sessionsAt({ node, incarnation }) {
      const known = nodes.get(node);
      return known === undefined || known.owner.incarnation !== incarnation ? [] : [...known.sessions];
    },
    connectedSessions: () => nodes.up().flatMap(({ node }) => [...(nodes.get(node)?.sessions ?? [])]),
  }),
  metrics(metrics, view) {
    metrics.gauges("sessions", "MQTT sessions in the whole cluster, by state", "state", () => {
      const { size, connected } = view().sessions;
      return Object.entries({ connected, offline: size - connected });
    });
    metrics.gauge(
      "session_subscriptions",
      "Replicated subscriptions: those of persistent sessions, and shared subscriptions",
      () => view().sessions.subscriptions,
    );
    metrics.totals("wills", "Will messages that became due, by outcome", "outcome", () =>
      Object.entries(view().wills),
    );
  },
  ceilings: ({ sessions }) => [
    ["sessions", sessions.size, limits.sessionsInStateMax, END_SESSIONS],
    ["subscriptions in sessions", sessions.subscriptions, limits.subscriptionsInStateMax, END_SESSIONS],
  ],
} satisfies Feature<SessionCommand, SessionQueries>;

function sinceOfProgress({ entries }: ProgressCommand): number {
  return entries.some(({ setAside }) => setAside !== undefined) ? STORED_GROUPS_SINCE : BASE_FORMAT_VERSION;
}
