/** Counts the messages that retention dropped before an offline session got them. */
import type { Broker } from "../../../broker.js";
import type { Session, SessionSubscription } from "../../../state-machine/sessions/session-view.js";
import { FilterSet } from "../../../topics/filter-set.js";

/** An upper bound on the lost messages of QoS 1 and 2, since positions count all topics; 0 for none. Must be called before the session is resumed. */
export function lostMessages(broker: Pick<Broker, "trimmedThrough">, session: Session): number {
  let lostAbove = Number.POSITIVE_INFINITY;
  let lostThrough = 0;
  for (const [above, subscriptions] of byStart(session)) {
    const trimmedThrough = broker.trimmedThrough(new FilterSet(subscriptions), above);
    if (trimmedThrough <= above) continue;
    lostAbove = Math.min(lostAbove, above);
    lostThrough = Math.max(lostThrough, trimmedThrough);
  }
  return Math.max(0, lostThrough - lostAbove);
}

/** The session's unshared subscriptions, grouped by the position above which their messages are undelivered. */
function byStart({ subscriptions, live }: Session): ReadonlyMap<number, readonly SessionSubscription[]> {
  const groups = new Map<number, SessionSubscription[]>();
  for (const subscription of subscriptions) {
    if (subscription.share !== "" || subscription.qos === 0) continue;
    const above = Math.max(live.through, subscription.since);
    const group = groups.get(above);
    if (group === undefined) groups.set(above, [subscription]);
    else group.push(subscription);
  }
  return groups;
}
