/** Session statistics that are shared by several routes. */
import type { Session, SessionSubscription } from "../../state-machine/sessions/session-view.js";

export const isActiveSubscription = ({ until }: SessionSubscription): boolean =>
  until === Number.POSITIVE_INFINITY;

/** Returns the session's active subscriptions, with each filter in the form that the client sent. */
export function activeFilters({ subscriptions }: Session): { filter: string; qos: number }[] {
  return subscriptions
    .filter(isActiveSubscription)
    .map(({ filter, share, qos }) => ({ filter: share === "" ? filter : `$share/${share}/${filter}`, qos }));
}

/**
 * Returns how many unfinished deliveries an MQTT session's replicated state records. It counts unacknowledged
 * messages from shared subscriptions, and QoS 2 messages between PUBREC and PUBCOMP.
 */
export function inFlightOf({ live, passes, inflight, shared }: Session): number {
  const own = new Set([0, ...passes.map(({ source }) => source)]);
  const persisted = inflight?.filter(({ source, received }) => received && own.has(source)).length ?? 0;
  return [live, ...passes].reduce((sum, { received }) => sum + received.length, persisted + shared.length);
}
