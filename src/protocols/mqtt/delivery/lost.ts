/** Counts the messages that retention dropped before a session got them. */
import type { Broker } from "../../../replica/broker.js";
import type { Session } from "../../../state-machine/sessions/session-view.js";
import { type Filter, FilterSet } from "../../../topics/filter-set.js";
import type { DeliveryOptions } from "./context.js";

/** Retention has overtaken a connected client. */
export function reportGap({ context, clientId }: DeliveryOptions, after: number, resumedAt: number): void {
  // Positions count all topics: this many at most were for the client.
  context.metrics.dropped("trimmed", resumedAt - after);
  context.logger.warn({ clientId, after, resumedAt }, "a subscriber missed messages that retention dropped");
}

/** An upper bound on the lost messages of QoS 1 and 2, since positions count all topics; 0 for none. Must be called before the session is resumed. */
export function lostMessages(messages: Pick<Broker["messages"], "trimmedThrough">, session: Session): number {
  let lostAbove = Number.POSITIVE_INFINITY;
  let lostThrough = 0;
  for (const [above, subscriptions] of [...byStart(session), ...begunPasts(session)]) {
    const trimmedThrough = messages.trimmedThrough(new FilterSet(subscriptions), above, undefined, true);
    if (trimmedThrough <= above) continue;
    lostAbove = Math.min(lostAbove, above);
    lostThrough = Math.max(lostThrough, trimmedThrough);
  }
  return Math.max(0, lostThrough - lostAbove);
}

/** Like `byStart`, for the stored messages that the client has begun to get. */
function* begunPasts({ passes }: Session): Iterable<[above: number, subscriptions: readonly Filter[]]> {
  for (const { pastAfter, through, inflightThrough, subscriptions } of passes) {
    if (pastAfter !== undefined && Math.max(through, inflightThrough) > pastAfter)
      yield [Math.max(through, pastAfter), subscriptions];
  }
}

/** The session's unshared subscriptions, grouped by the position above which their messages are undelivered. */
function byStart({ subscriptions, live }: Session): ReadonlyMap<number, readonly Filter[]> {
  const groups = new Map<number, Filter[]>();
  for (const subscription of subscriptions) {
    if (subscription.share !== "" || subscription.qos === 0) continue;
    const above = Math.max(live.through, subscription.since);
    const group = groups.get(above);
    if (group === undefined) groups.set(above, [subscription]);
    else group.push(subscription);
  }
  return groups;
}
