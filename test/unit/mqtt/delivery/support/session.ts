/** Hand-built sessions and subscriptions, in the form that the state machine exposes. */
import { OPEN_IDENTITY } from "../../../../../src/base/access/model.js";
import type { SubscriptionOptions } from "../../../../../src/state-machine/command.js";
import type { Session, SessionSubscription } from "../../../../../src/state-machine/sessions/session-view.js";

/** A subscription with the options that matter to a test. */
export function options(filter: string, qos: 0 | 1 | 2, more: Partial<SubscriptionOptions> = {}) {
  const plain = { noLocal: false, retainAsPublished: false, retainHandling: 0, subscriptionId: 0 } as const;
  return { filter, share: "", qos, ...plain, ...more };
}

/** A subscription that has been active since position 0. */
export function standing(
  filter: string,
  qos: 0 | 1 | 2,
  more: Partial<SessionSubscription> = {},
): SessionSubscription {
  return { ...options(filter, qos, more), source: 0, since: 0, until: Number.POSITIVE_INFINITY, ...more };
}

/** A persistent session that has just been opened on this node. */
export function keptSession(more: Partial<Session> = {}): Session {
  return {
    number: 7,
    identity: OPEN_IDENTITY,
    clientId: "c",
    epoch: 1,
    owner: { node: "1", incarnation: 1 },
    expirySeconds: 3600,
    endsAtMs: 0,
    createdAtMs: 0,
    sinceMs: 0,
    will: null,
    isPersistent: true,
    subscriptions: [],
    live: { through: 0, inflightThrough: 0, done: [], received: [] },
    passes: [],
    shared: [],
    memberships: [],
    inflight: [],
    openedAt: 0,
    closedAt: 0,
    sentThrough: 0,
    lacksExpiry: false,
    startedAt: 0,
    changedThrough: 0,
    retainedThrough: 0,
    replayedThrough: 0,
    drops: [],
    incoming: new Set(),
    ...more,
  };
}
