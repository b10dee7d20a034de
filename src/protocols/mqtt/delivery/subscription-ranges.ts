/**
 * Converts a persistent session's subscriptions, each valid for a range of positions, into a sequence of
 * filter sets.
 */
import type { SessionSubscription } from "../../../state-machine/sessions/session-view.js";
import { type Filter, FilterSet } from "../../../topics/filter-set.js";
import type { FilterChange, FilterTimeline } from "../../../topics/subscriber.js";

/** A subscription and the range of positions that it covers. */
export type SubscriptionRange = Filter & Pick<SessionSubscription, "share" | "since" | "until">;

/**
 * Returns the subscriptions whose messages must still be delivered. A removed subscription is cut off at
 * `sentThrough`, because deliveries that may have started must be completed (MQTT-3.10.4-3). A replaced
 * subscription keeps its whole range (MQTT-3.8.4-4).
 */
export function pendingRanges(
  subscriptions: readonly SubscriptionRange[],
  sentThrough: number,
): readonly SubscriptionRange[] {
  if (subscriptions.every(({ until }) => until === Number.POSITIVE_INFINITY)) return subscriptions;
  /** Maps each current filter to the position since which it has been subscribed without interruption. */
  const goesOnAt = new Map<string, number>();
  const newestFirst = [...subscriptions].sort((a, b) => b.since - a.since);
  return newestFirst.flatMap((it) => {
    const { share, filter, since, until } = it;
    if (share !== "") return [it];
    if (until === Number.POSITIVE_INFINITY || goesOnAt.get(filter) === until) {
      goesOnAt.set(filter, since);
      return [it];
    }
    return since < sentThrough ? [cutAt(it, Math.min(until, sentThrough))] : [];
  });
}

/**
 * Returns the highest position above `sentThrough` that a removed subscription covers, or 0 if there is none.
 */
export function removedThrough(subscriptions: readonly SubscriptionRange[], sentThrough: number): number {
  const pending = new Set(pendingRanges(subscriptions, 0));
  const removed = subscriptions.filter((it) => !pending.has(it) && it.until > sentThrough);
  return removed.reduce((highest, { until }) => Math.max(highest, until), 0);
}

/**
 * Returns the positions above `after` at which a non-shared subscription starts or ends, in ascending order.
 */
export function boundaries(subscriptions: readonly SubscriptionRange[], after: number): number[] {
  const places = new Set<number>();
  for (const { share, since, until } of subscriptions) {
    if (share !== "") continue;
    if (since > after) places.add(since);
    if (until > after && Number.isFinite(until)) places.add(until);
  }
  return [...places].sort((a, b) => a - b);
}

/** Returns the non-shared filters that apply to the message directly after `position`. */
export function filtersAbove(
  subscriptions: readonly SubscriptionRange[],
  position: number,
  session: number,
): FilterSet {
  return new FilterSet(
    subscriptions.filter((it) => isInForce(it, position)),
    session,
  );
}

function isInForce({ share, since, until }: SubscriptionRange, position: number): boolean {
  return share === "" && since <= position && position < until;
}

/**
 * Returns the sequence of filter sets that apply to a session from the position `after` onwards, skipping an
 * initial range without filters. Each later set is built on demand by calling `subscriptions` again, because
 * all sets together may hold millions of filters.
 */
export function filterSequenceOf(
  subscriptions: () => readonly SubscriptionRange[],
  after: number,
  session: number,
): FilterTimeline {
  const present = subscriptions();
  const places = boundaries(present, after);
  const isIdle = !present.some((it) => isInForce(it, after));
  const start = (isIdle ? places.shift() : undefined) ?? after;
  return {
    after: start,
    filters: filtersAbove(present, start, session),
    changes: places.map((at) => new LaterChange(at, () => filtersAbove(subscriptions(), at, session))),
  };
}

/** A change of filters at a stream position, whose filter set is built on demand. */
class LaterChange implements FilterChange {
  readonly at: number;
  readonly #make: () => FilterSet;

  constructor(at: number, make: () => FilterSet) {
    this.at = at;
    this.#make = make;
  }

  get filters(): FilterSet {
    return this.#make();
  }
}

/**
 * Returns a copy of a subscription that ends at `until`. The fields are copied by name, because in the
 * replicated state they are getters, which a spread would miss.
 */
function cutAt(it: SubscriptionRange, until: number): SubscriptionRange {
  const {
    filter,
    share,
    qos,
    noLocal = false,
    retainAsPublished = false,
    subscriptionId = 0,
    since,
    within,
  } = it;
  return { filter, share, qos, noLocal, retainAsPublished, subscriptionId, since, until, within };
}
