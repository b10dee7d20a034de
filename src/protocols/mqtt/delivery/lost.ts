/** Counts the messages that retention removed before they were delivered to a session. */
import type { NodeBroker } from "../../../replica/broker.js";
import type { Session } from "../../../state-machine/sessions/session-view.js";
import { type Filter, FilterSet } from "../../../topics/filter-set.js";
import type { DeliveryOptions } from "./context.js";

/** Counts and logs the messages that retention removed before a connected client received them. */
export function reportGap({ context, clientId }: DeliveryOptions, after: number, resumedAt: number): void {
  // This overestimates the messages that the client missed. Stream positions number the messages of all
  // topics, including those to which it does not subscribe.
  context.metrics.dropped("trimmed", resumedAt - after);
  context.logger.warn({ clientId, after, resumedAt }, "a subscriber missed messages that retention dropped");
}

/**
 * Estimates how many QoS 1 and 2 messages retention deleted before the session could receive them. The result
 * may be too high, because it includes other topics' messages from the same period. It is 0 if none were
 * lost. Call this before the session is resumed.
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
 * Lists the session's requests for past messages whose delivery has started but not finished. Each item holds
 * the stream position up to which they were delivered, and the topic filters of the request.
 */
function* startedReplays({ passes }: Session): Iterable<[above: number, subscriptions: readonly Filter[]]> {
  for (const { historyAfter, through, inflightThrough, subscriptions } of passes) {
    if (historyAfter !== undefined && Math.max(through, inflightThrough) > historyAfter)
      yield [Math.max(through, historyAfter), subscriptions];
  }
}

/**
 * Groups the session's non-shared QoS 1 and 2 subscriptions by the sequence number after which they are still
 * owed messages. For example, if the client has acknowledged everything up to message 80, that number is 80.
 * For a subscription that was only made after message 90, it is 90.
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
