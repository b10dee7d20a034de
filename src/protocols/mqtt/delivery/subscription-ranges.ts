/**
 * Works out which topic filters apply to each part of a persistent session's backlog. A subscription covers
 * only the messages published between its SUBSCRIBE and its UNSUBSCRIBE.
 */
import { keptBytesOf } from "../../../base/limits/limits.ts";
import { givenBounds } from "../../../base/runtime/given-memory.ts";
import type { SessionSubscription } from "../../../state-machine/sessions/session-view.ts";
import { BoundedCaches } from "../../../topics/bounded-caches.ts";
import { fanoutShares } from "../../../topics/fanout-memory.ts";
import { type Filter, FilterSet, LARGE_SET_MIN } from "../../../topics/filter-set.ts";
import type { FilterChange, FilterTimeline } from "../../../topics/subscriber.ts";

/**
 * A subscription and the messages that it covers: those after the stream position `since`, up to and
 * including `until`. `until` is Infinity while the subscription is active.
 */
export type SubscriptionRange = Filter & Pick<SessionSubscription, "share" | "since" | "until">;

export const NO_FILTERS = new FilterSet([]);

/**
 * Returns a session's subscriptions, adjusted so that UNSUBSCRIBE drops the unsent backlog. `sentThrough` is
 * the stream position of the last message that may have been sent to the client.
 *
 * - A removed subscription is cut off at `sentThrough`, since only deliveries that have begun must be
 *   completed (MQTT-3.10.4-3).
 * - A subscription that was replaced by a new SUBSCRIBE for the same filter keeps its backlog (MQTT-3.8.4-4).
 */
export function pendingRanges(
  subscriptions: readonly SubscriptionRange[],
  sentThrough: number,
): readonly SubscriptionRange[] {
  if (subscriptions.every(isActive)) return subscriptions;
  /**
   * For each topic filter that the client still has, the stream position at which it subscribed. Repeating
   * the SUBSCRIBE does not reset this position.
   */
  const goesOnAt = new Map<string, number>();
  const newestFirst = [...subscriptions].sort((a, b) => b.since - a.since);
  return newestFirst.flatMap((it) => {
    const { share, filter, since, until } = it;
    if (share !== "") return [it];
    if (until === Number.POSITIVE_INFINITY || goesOnAt.get(filter) === until) {
      goesOnAt.set(filter, since);
      return [it];
    }
    return since < sentThrough ? [rangeOf(it, since, Math.min(until, sentThrough))] : [];
  });
}

/**
 * Returns the sequence number up to which a session's unsent messages were cancelled by UNSUBSCRIBE, or 0 if
 * none were.
 *
 * For example, a client that has been sent messages up to 80 (`sentThrough`) unsubscribes when the broker's
 * newest message is 100. It never gets that subscription's messages 81 to 100, so the result is 100.
 */
export function removedThrough(subscriptions: readonly SubscriptionRange[], sentThrough: number): number {
  if (subscriptions.every(isActive)) return 0;
  const pending = new Set(pendingRanges(subscriptions, 0));
  const removed = subscriptions.filter((it) => !pending.has(it) && it.until > sentThrough);
  return removed.reduce((highest, { until }) => Math.max(highest, until), 0);
}

/**
 * Returns the stream positions at which the session subscribed or unsubscribed, in ascending order. Shared
 * subscriptions and positions up to `after` are left out.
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

/**
 * Returns the topic filters that the session had when the message at `position + 1` was published. Shared
 * subscriptions are left out.
 */
export function filtersAbove(
  subscriptions: readonly SubscriptionRange[],
  position: number,
  session: number,
): FilterSet {
  const inForce = subscriptions.filter((it) => isInForce(it, position));
  return inForce.length === 0 ? NO_FILTERS : new FilterSet(inForce, session);
}

/** A session's filters, which apply to the messages after the position `changedAt`. */
interface CurrentFilters {
  readonly filters: FilterSet;
  readonly changedAt: number;
}

/**
 * Caches the results of `currentFilters` by the list of subscriptions, which the session replaces at every change.
 * It is created on first use, when the node's memory is known.
 */
let cachedFilters: BoundedCaches<readonly SubscriptionRange[], CurrentFilters> | undefined;

/** Returns the filters after a session's last change. A large set is kept for the client's next connection. */
export function currentFilters(subscriptions: readonly SubscriptionRange[], session: number): CurrentFilters {
  cachedFilters ??= new BoundedCaches(fanoutShares(givenBounds().fanoutBytes).idleBytes);
  const known = cachedFilters.get(subscriptions);
  if (known !== undefined) return known;
  const changedAt = boundaries(subscriptions, 0).at(-1) ?? 0;
  const filters = filtersAbove(subscriptions, changedAt, session);
  const current = { filters, changedAt };
  if (filters.size >= LARGE_SET_MIN)
    cachedFilters.set(subscriptions, current, keptBytesOf(filters.footprint));
  return current;
}

/** Returns the subscription that covers the message at `position + 1`, among those to one filter. */
export function rangeAbove(
  subscriptions: readonly SubscriptionRange[],
  position: number,
): SubscriptionRange | undefined {
  return subscriptions.findLast((it) => isInForce(it, position));
}

function isActive({ until }: SubscriptionRange): boolean {
  return until === Number.POSITIVE_INFINITY;
}

function isInForce({ share, since, until }: SubscriptionRange, position: number): boolean {
  return share === "" && since <= position && position < until;
}

/**
 * Returns how a session's topic filters changed over time, so that each message in its backlog is matched
 * against the filters in effect when it was published. The timeline starts after message number `after`, or
 * at the next SUBSCRIBE if the session had no subscription then.
 *
 * The later sets of filters are built on demand, because together they could hold millions of entries. Unlike
 * `FilterCursor`, this lists every change and gives sets that subscribers can share, as latest-value delivery needs.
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

/**
 * A point in a session's backlog at which the client subscribed or unsubscribed. The topic filters that apply
 * from there are computed only when they are needed.
 */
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
 * Returns a non-shared subscription that covers the messages after `since` and up to `until`. The options are
 * copied by name, because in the replicated state they are getters, which a spread would miss.
 */
export function rangeOf(options: Filter, since: number, until: number): SubscriptionRange {
  const {
    filter,
    qos,
    noLocal = false,
    retainAsPublished = false,
    subscriptionId = 0,
    within,
    except,
  } = options;
  return { filter, share: "", qos, noLocal, retainAsPublished, subscriptionId, since, until, within, except };
}
