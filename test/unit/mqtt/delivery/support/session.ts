/** Hand-built sessions and subscriptions, in the form that the state machine exposes. */
import type { SubscriptionOptions } from "../../../../../src/state-machine/command.ts";
import { SessionState } from "../../../../../src/state-machine/sessions/session-state.ts";
import type { Session, SessionSubscription } from "../../../../../src/state-machine/sessions/session-view.ts";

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
  const opened = { epoch: 1, owner: { node: "1", incarnation: 1 }, expirySeconds: 3600, inflight: [] };
  return Object.assign(new SessionState(7, "c", true, 0, 0), opened, more);
}
