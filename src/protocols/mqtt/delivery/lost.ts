/** Counts the messages that retention removed before they were delivered to a session. */
import type { NodeBroker } from "../../../replica/broker.js";
import type { Session } from "../../../state-machine/sessions/session-view.js";
import { type Filter, FilterSet } from "../../../topics/filter-set.js";
import type { DeliveryOptions } from "./context.js";

/** Counts and logs the messages that retention removed before a connected client received them. */
export function reportGap({ context, clientId }: DeliveryOptions, after: number, resumedAt: number): void {
  // This count is an upper bound, because positions also cover topics to which the client does not subscribe.
  context.metrics.dropped("trimmed", resumedAt - after);
  context.logger.warn({ clientId, after, resumedAt }, "a subscriber missed messages that retention dropped");
}

/**
 * Returns the number of QoS 1 and 2 messages that the session lost to retention, or 0 for none. This is an
 * upper bound, because positions cover all topics. Must be called before the session is resumed.
 */
export function lostMessages(
  messages: Pick<NodeBroker["messages"], "trimmedThrough">,
  session: Session,
): number {
  let lostAbove = Number.POSITIVE_INFINITY;
  let lostThrough = 0;
  for (const [above, subscriptions] of [...byStart(session), ...startedReplays(session)]) {
    const trimmedThrough = messages.trimmedThrough(new FilterSet(subscriptions), above, undefined, true);
    if (trimmedThrough <= above) continue;
    lostAbove = Math.min(lostAbove, above);
    lostThrough = Math.max(lostThrough, trimmedThrough);
  }
  return Math.max(0, lostThrough - lostAbove);
}

/**
 * Yields each history replay that the client has started to receive: the position above which its messages
 * are undelivered, and its subscriptions.
 */
function* startedReplays({ passes }: Session): Iterable<[above: number, subscriptions: readonly Filter[]]> {
  for (const { historyAfter, through, inflightThrough, subscriptions } of passes) {
    if (historyAfter !== undefined && Math.max(through, inflightThrough) > historyAfter)
      yield [Math.max(through, historyAfter), subscriptions];
  }
}

/**
 * Returns the session's non-shared QoS 1 and 2 subscriptions, grouped by the position above which their
 * messages are undelivered.
 */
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
