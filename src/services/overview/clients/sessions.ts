/** Session statistics and listings that are shared by several routes. */
import { systemScheduler } from "../../../../common/scheduler.ts";
import { RANKED_PER_CHECK } from "../../../../common/top-n.ts";
import type { SubscriptionOptions } from "../../../state-machine/command.ts";
import type { Machine } from "../../../state-machine/machine.ts";
import type { Session, SessionSubscription } from "../../../state-machine/sessions/session-view.ts";

/** The number of new sessions that are sorted between two reads of the clock. */
const SORTED_PER_CHECK = 256;

export type OrderedSessions = Pick<Machine["sessions"], "inOrder">;

/** Visits the sessions in order of client id, until `visit` returns true. */
export async function visitInOrder(
  sessions: OrderedSessions,
  visit: (session: Session) => boolean,
): Promise<void> {
  for (;;) {
    const sorted = sessions.inOrder(SORTED_PER_CHECK);
    if (sorted !== null) return systemScheduler.until(sorted, visit, RANKED_PER_CHECK);
    if (systemScheduler.isDue()) await systemScheduler.nextTurn();
  }
}

/**
 * Visits at least the sessions that `isWanted` accepts, with their lags. Higher lags rank first, and equal ones by
 * client id, so only the first of the sessions without lag are visited.
 */
export async function searchByLag(
  sessions: OrderedSessions,
  lags: ReadonlyMap<string, { readonly lag: number }>,
  visit: (clientId: string, lag: number) => void,
  isWanted: (clientId: string, lag: number) => boolean,
): Promise<void> {
  await systemScheduler.each(lags, ([clientId, { lag }]) => visit(clientId, lag), RANKED_PER_CHECK);
  await visitInOrder(sessions, ({ clientId }) => {
    if (!isWanted(clientId, 0)) return true;
    if (!lags.has(clientId)) visit(clientId, 0);
    return false;
  });
}

export const isActiveSubscription = ({ until }: SessionSubscription): boolean =>
  until === Number.POSITIVE_INFINITY;

/** Returns a subscription's QoS, and its filter in the form that the client sent. */
export function filterAsSent({ filter, share, qos }: SubscriptionOptions): { filter: string; qos: number } {
  return { filter: share === "" ? filter : `$share/${share}/${filter}`, qos };
}

export function activeFilters({ subscriptions }: Session): { filter: string; qos: number }[] {
  return subscriptions.filter(isActiveSubscription).map(filterAsSent);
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
