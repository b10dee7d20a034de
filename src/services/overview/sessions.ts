/** The figures of a session that several routes show. */
import type { Session, SessionSubscription } from "../../state-machine/sessions/session-view.js";

export const isStanding = ({ until }: SessionSubscription): boolean => until === Number.POSITIVE_INFINITY;

/** The subscriptions in force, as the client wrote them. */
export function standingFilters({ subscriptions }: Session): { filter: string; qos: number }[] {
  return subscriptions
    .filter(isStanding)
    .map(({ filter, share, qos }) => ({ filter: share === "" ? filter : `$share/${share}/${filter}`, qos }));
}

/** Messages of shares, and of QoS 2 between PUBREC and PUBCOMP. */
export function inFlightOf({ live, passes, inflight, shared }: Session): number {
  const own = new Set([0, ...passes.map(({ source }) => source)]);
  const persisted = inflight?.filter(({ source, received }) => received && own.has(source)).length ?? 0;
  return [live, ...passes].reduce((sum, { received }) => sum + received.length, persisted + shared.length);
}
