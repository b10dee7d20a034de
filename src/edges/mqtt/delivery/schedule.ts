/** From the subscriptions of a kept session, each about a part of the stream, to filter sets that follow each other along it. */
import type { SessionSubscription } from "../../../state-machine/session-view.js";
import { type Filter, FilterSet } from "../../../topics/filter-set.js";
import type { FilterChange, FilterWay } from "../../../topics/subscriber.js";

/** A subscription and the part of the stream that it is about. */
export type Stretch = Filter & Pick<SessionSubscription, "share" | "since" | "until">;

/**
 * The subscriptions of a session as far as they still count. One that was removed does up to `sentThrough`, since exchanges that may have begun are
 * completed (MQTT-3.10.4-3), and the client gets no other message by it. One that was replaced goes on for all that came before (MQTT-3.8.4-4).
 */
export function stillOwed(subscriptions: readonly Stretch[], sentThrough: number): readonly Stretch[] {
  if (subscriptions.every(({ until }) => until === Number.POSITIVE_INFINITY)) return subscriptions;
  /** By filter: where the oldest part begins that leads to a subscription that stands. */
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

/** Up to where there may be messages of subscriptions that were removed, above what was sent; 0 for none. */
export function removedThrough(subscriptions: readonly Stretch[], sentThrough: number): number {
  const owed = new Set(stillOwed(subscriptions, 0));
  const removed = subscriptions.filter((it) => !owed.has(it) && it.until > sentThrough);
  return Math.max(0, ...removed.map(({ until }) => until));
}

/** The positions above which other subscriptions of its own are in force, above `after`, ascending. */
export function boundaries(subscriptions: readonly Stretch[], after: number): number[] {
  const places = new Set<number>();
  for (const { share, since, until } of subscriptions) {
    if (share !== "") continue;
    if (since > after) places.add(since);
    if (until > after && Number.isFinite(until)) places.add(until);
  }
  return [...places].sort((a, b) => a - b);
}

/** The filters of the session's own that are in force directly above a position. */
export function filtersAbove(
  subscriptions: readonly Stretch[],
  position: number,
  session: number,
): FilterSet {
  return new FilterSet(
    subscriptions.filter((it) => isInForce(it, position)),
    session,
  );
}

/** As one of the session's own, directly above a position. */
function isInForce({ share, since, until }: Stretch, position: number): boolean {
  return share === "" && since <= position && position < until;
}

/**
 * The way of a session from `after` to the present. Begins further on where nothing is in force at first. `subscriptions` gives those of the moment:
 * they are asked again at each change, because the filters of all changes together may be millions.
 */
export function wayOf(subscriptions: () => readonly Stretch[], after: number, session: number): FilterWay {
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

/** Its filters are made when they are asked for. */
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

/** With the fields by name: those of the replicated state are getters. */
function cutAt(it: Stretch, until: number): Stretch {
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
