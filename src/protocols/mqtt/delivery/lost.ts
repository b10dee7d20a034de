/** Counts the messages that retention removed before they were delivered to a session. */
import type { NodeBroker } from "../../../replica/broker.ts";
import type { Session } from "../../../state-machine/sessions/session-view.ts";
import { type Filter, FilterSet, LARGE_SET_MIN } from "../../../topics/filter-set.ts";
import type { DeliveryOptions } from "./context.ts";
import { currentFilters } from "./subscription-ranges.ts";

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
  const groups = mayHaveLost(messages, session) ? byStart(session) : [];
  for (const [above, subscriptions] of [...groups, ...startedReplays(session)]) {
    const trimmedThrough = messages.trimmedThrough(new FilterSet(subscriptions), above, undefined, true);
    if (trimmedThrough <= above) continue;
    lostAbove = Math.min(lostAbove, above);
    lostThrough = Math.max(lostThrough, trimmedThrough);
  }
  return Math.max(0, lostThrough - lostAbove);
}

/**
 * Returns false if retention has removed nothing from the topics of a session with many subscriptions. This check
 * uses the set of filters that is kept between connections, whereas the estimate has to build its own.
 */
function mayHaveLost(messages: Pick<NodeBroker["messages"], "trimmedThrough">, session: Session): boolean {
  const { subscriptions, activeCount, live, number } = session;
  if (subscriptions.length < LARGE_SET_MIN || activeCount < subscriptions.length) return true;
  const { filters } = currentFilters(subscriptions, number);
  return messages.trimmedThrough(filters, live.through, undefined, true) > live.through;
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
    groups.getOrInsert(above, []).push(subscription);
  }
  return groups;
}
