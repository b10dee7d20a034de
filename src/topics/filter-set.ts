/**
 * Represents a subscriber's topic filters and their options as an immutable set. Equal sets have the same
 * `key`, which lets their subscribers share one message queue and the same encoded bytes.
 *
 * `with` derives one set from another. A large derived set is a version in a log of changes (filter-log.ts), so
 * that deriving it takes the same time however many filters it has.
 */

import { firstIndex } from "../../common/search.ts";
import { type FilterFootprint, limits } from "../base/limits/limits.ts";
import { givenBounds } from "../base/runtime/given-memory.ts";
import { filterMatches, isWildcard } from "../base/topic-names/topic-name.ts";
import { TopicTrie } from "../base/topic-names/topic-trie.ts";
import { BoundedCaches } from "./bounded-caches.ts";
import { fanoutShares } from "./fanout-memory.ts";
import { deliverAlike, type Filter, FilterTally, footprintOf, optionsKey, partsOf } from "./filter.ts";
import { type FilterEdit, FilterLog, wideParts } from "./filter-log.ts";

export type { Filter };

/** The options with which a message is delivered to a subscriber, combined from all matching filters. */
export interface Match {
  /** The highest QoS of the matching filters (MQTT-3.3.4-2). */
  readonly qos: 0 | 1 | 2;
  /** Whether any matching filter has the Retain As Published option. */
  readonly retainAsPublished: boolean;
  /**
   * The Subscription Identifiers of all filters that match the message (MQTT-3.3.4-4).
   *
   * Duplicates are removed, because some clients mishandle a PUBLISH with more than one identifier.
   * libmosquitto treats it as an error and reconnects endlessly. MQTT.js gives the application an array where
   * it expects a number.
   */
  readonly subscriptionIds: readonly number[];
  /**
   * If set, the client receives the message several times, and each element has the options for one PUBLISH
   * (MQTT-3.3.4-5). This happens when at least two matching subscriptions have a Subscription Identifier.
   *
   * Each such subscription gets its own PUBLISH, unless there are more than `limits.copiesMax`. Subscriptions
   * without an identifier share one PUBLISH.
   */
  readonly copies?: readonly Match[];
}

/**
 * The maximum number of topics for which a set of filters caches the result of matching. At this size, the
 * whole cache is cleared.
 */
const CACHED_MATCHES_MAX = 1_024;
const CACHED_MATCH_BYTES = 128;

/**
 * Caches each filter set's delivery options by topic name, or `null` if no filter matches. No Local can give the
 * subscriber's own messages a different result, so those are cached under the name prefixed with NUL. It is
 * created on first use, when the node's memory is known.
 */
let cachedMatches: BoundedCaches<FilterSet, Map<string, Match | null>> | undefined;

/** The number of filters from which an indexed lookup is faster than testing each filter. */
const SEARCHED_MIN = 16;

/**
 * The number of unchanged filters from which `with` logs a change. A smaller set is built again, so that it shares
 * its queue with equal sets.
 */
const DERIVED_MIN = 32;

/** The number of filters from which a set is worth keeping for a subscriber that may return. */
export const LARGE_SET_MIN = 32;

/**
 * Preallocated delivery options for the common case without Retain As Published or Subscription Identifiers,
 * indexed by QoS.
 */
const PLAIN_MATCHES = ([0, 1, 2] as const).map(
  (qos): Match => ({ qos, retainAsPublished: false, subscriptionIds: [] }),
);

/** The place of a derived set in its log. */
interface Derivation {
  readonly log: FilterLog;
  readonly version: number;
}

export class FilterSet {
  /** The number of filters in `asked`. */
  readonly size: number;
  /** The filters of the topics that deny rules keep from the subscriber. */
  readonly except: readonly string[];
  /**
   * The value that the `publisher` field has in messages published by this subscriber itself. Filters with
   * the No Local option skip those messages. It is 0 if no filter has that option.
   */
  readonly excluding: number;
  /**
   * A string that is equal for two filter sets only if the sets are equal. Equal sets have the same key unless
   * one of them `isDerived`. Its separator is NUL, which no filter contains.
   */
  readonly key: string;
  /** The only topic this set can match, or `null` when it has several filters, none, or a wildcard. */
  readonly exactTopic: string | null;
  /**
   * The precomputed delivery options, such as the QoS, if they are the same whichever filter a message
   * matches. That is so with a single filter, or with several that have equal options and no Subscription
   * Identifier. Otherwise it is `null`, and the options are worked out per topic.
   */
  readonly #uniform: Match | null;
  readonly #isUniformlyNoLocal: boolean;
  /**
   * A trie for finding which of the subscriber's filters match a topic, built on first use. It yields indexes
   * into `asked`, the sorted list of those filters. A filter without wildcards is normally left out, because
   * a binary search of that list finds it.
   */
  #wide: TopicTrie<number> | null = null;

  readonly #derivation: Derivation | null;
  /** The values of `asked` and `filters`. A derived set computes them on first use. */
  #asked: readonly Filter[] | null = null;
  #filters: readonly Filter[] | null = null;
  #footprint: FilterFootprint | null;

  /**
   * Creates a set from valid filters, or from the newest version in a log. If a filter is repeated, the last
   * occurrence wins (MQTT-3.8.4-3). An empty set matches nothing. `excluding` is the subscriber's own `publisher`
   * number, used for No Local.
   */
  constructor(filters: Iterable<Filter> | FilterLog, excluding = 0) {
    const log = filters instanceof FilterLog ? filters : null;
    this.#derivation = log && { log, version: log.version };
    this.#footprint = log?.footprint ?? null;
    if (!(filters instanceof FilterLog)) this.#asked = sortedUnique([...filters]);
    const tally = log?.tally ?? new FilterTally(this.asked);
    const { uniform } = tally;
    this.size = tally.size;
    this.except = tally.except;
    this.excluding = tally.noLocal > 0 ? excluding : 0;
    // No other key starts with `@`.
    this.key = log === null ? this.#textKey(tally.narrowed > 0) : `@${log.id}.${log.version}`;
    const only = tally.size === 1 && tally.narrowed === 0 ? this.asked[0]?.filter : undefined;
    this.exactTopic = only === undefined || isWildcard(only) ? null : only;
    this.#uniform = uniform === undefined ? null : joined([uniform]);
    this.#isUniformlyNoLocal = uniform?.noLocal === true;
  }

  /** The filters as the client subscribed to them, sorted and without duplicates. */
  get asked(): readonly Filter[] {
    this.#asked ??= sortedUnique(this.#derivation?.log.all(this.#derivation.version) ?? []);
    return this.#asked;
  }

  /**
   * The filters against which messages are matched. If the subscriber may read only part of a subscribed
   * filter, that filter is replaced by narrower ones, such as `a/#` for `#`. This can produce duplicates.
   * A topic that matches one of them can still be denied, so check `excludes` too, or use `matches`.
   */
  get filters(): readonly Filter[] {
    this.#filters ??= this.asked.some(({ within }) => within) ? this.asked.flatMap(narrowed) : this.asked;
    return this.#filters;
  }

  /**
   * Whether the set is a version in a log of changes. Its key is then unique, and reading `asked` or `filters`
   * takes time for every filter.
   */
  get isDerived(): boolean {
    return this.#derivation !== null;
  }

  get footprint(): FilterFootprint {
    const footprint = this.#footprint ?? footprintOf(this.asked, this.key.length);
    if (this.size >= LARGE_SET_MIN) this.#footprint = footprint;
    return footprint;
  }

  /** Returns the filter with the text `name`, as the client subscribed to it. */
  get(name: string): Filter | undefined {
    if (this.#derivation !== null) return this.#derivation.log.get(name, this.#derivation.version);
    const found = this.asked[this.#placeOf(name)];
    return found?.filter === name ? found : undefined;
  }

  /**
   * Returns a set in which each filter named in `changes` has the given options, or is absent if those are
   * `undefined`. Returns this set if nothing differs. Deriving twice from one derived set copies it.
   */
  with(changes: ReadonlyMap<string, Filter | undefined>, excluding: number): FilterSet {
    const edits = [...changes].filter(([name, filter]) => !deliverAlike(this.get(name), filter));
    if (edits.length === 0) return this;
    const { log, version } = this.#derivation ?? {};
    if (this.size - edits.length < DERIVED_MIN || log?.version !== version || log?.isWasteful) {
      const kept = this.asked.filter(({ filter }) => !changes.has(filter));
      return new FilterSet([...kept, ...[...changes.values()].flatMap((it) => it ?? [])], excluding);
    }
    const next = log ?? new FilterLog(this);
    for (const [name, filter] of edits) next.append(name, filter);
    return new FilterSet(next, excluding);
  }

  /** Returns the edits that lead from `earlier` to this set, or `null` if this set was not derived from it. */
  editsSince(earlier: FilterSet): readonly FilterEdit[] | null {
    if (this.#derivation === null) return null;
    const { log, version } = this.#derivation;
    const from = earlier.#derivation;
    if (from === null) return earlier.key === log.base.key ? log.between(0, version) : null;
    return from.log === log && from.version <= version ? log.between(from.version, version) : null;
  }

  /** Whether any filter matches the topic, ignoring No Local. */
  matches(topic: string): boolean {
    if (this.except.length > 0 && this.excludes(topic)) return false;
    if (this.#derivation !== null) return this.matching(topic).length > 0;
    const { filters } = this;
    if (filters.length >= SEARCHED_MIN) return this.#placesMatching(topic).size > 0;
    return filters.some(({ filter }) => filterMatches(filter, topic));
  }

  /** Whether a deny rule keeps the topic from the subscriber. */
  excludes(topic: string): boolean {
    return this.except.some((filter) => filterMatches(filter, topic));
  }

  /** Returns the subscriber's filters that match `topic`, sorted by their text. Deny rules are ignored. */
  matching(topic: string): Filter[] {
    const isMatch = (it: Filter): boolean => partsOf(it).some((part) => filterMatches(part, topic));
    if (this.#derivation !== null)
      return this.#derivation.log.candidates(topic, this.#derivation.version).filter(isMatch);
    const { asked } = this;
    if (this.filters.length < SEARCHED_MIN) return asked.filter(isMatch);
    return [...this.#placesMatching(topic)].sort((a, b) => a - b).flatMap((at) => asked[at] ?? []);
  }

  #placesMatching(topic: string): Set<number> {
    const { asked } = this;
    if (this.#wide === null) {
      this.#wide = new TopicTrie();
      for (const [at, filter] of asked.entries())
        for (const part of wideParts(filter)) this.#wide.add(part, at);
    }
    const places = this.#wide.match(topic);
    const named = this.#placeOf(topic);
    if (asked[named]?.filter === topic && asked[named].within === undefined) places.add(named);
    return places;
  }

  #placeOf(name: string): number {
    return firstIndex(this.asked, ({ filter }) => filter >= name);
  }

  #textKey(isNarrowed: boolean): string {
    const { asked, except, excluding } = this;
    const names = asked.map((it) => optionsKey(it) + (it.within?.join("\0\0") ?? it.filter)).join("\0");
    const ownKey = excluding === 0 ? names : `!${excluding}\0${names}`;
    const key = except.length === 0 ? ownKey : `-${except.length}\0${except.join("\0")}\0${ownKey}`;
    // Mark the key if permissions have narrowed a filter, because subscribers with equal keys share a queue
    // and are treated alike. For example, a subscriber of `#` who may read only `a` must not share with a
    // subscriber of `a`. Deleting topic `a` closes only the latter's subscription.
    return isNarrowed ? `~${key}` : key;
  }

  /**
   * Returns the delivery options for a message on `topic` from `publisher` (0 for none), or `null` if no
   * filter matches.
   */
  matchFor(topic: string, sessionNumber = 0): Match | null {
    const isOwn = sessionNumber !== 0 && sessionNumber === this.excluding;
    const key = isOwn ? `\0${topic}` : topic;
    cachedMatches ??= new BoundedCaches(fanoutShares(givenBounds().fanoutBytes).cacheBytes);
    const byTopic = cachedMatches.get(this) ?? new Map<string, Match | null>();
    let match = byTopic.get(key);
    if (match === undefined) {
      const matching = this.excludes(topic) ? [] : this.matching(topic);
      match = combined(matching.filter(({ noLocal }) => !(isOwn && noLocal === true)));
      if (byTopic.size === CACHED_MATCHES_MAX) byTopic.clear();
      cachedMatches.set(this, byTopic.set(key, match), CACHED_MATCH_BYTES);
    }
    return match;
  }

  /**
   * Returns the delivery options for a message whose topic is already known to match a filter, or `null` if
   * No Local excludes it. Unlike `matchFor`, it skips the matching when the options cannot depend on the
   * topic.
   */
  knownMatchOf(topic: string, sessionNumber: number): Match | null {
    if (this.#uniform === null) return this.matchFor(topic, sessionNumber);
    if (this.#isUniformlyNoLocal && sessionNumber !== 0 && sessionNumber === this.excluding) return null;
    return this.#uniform;
  }
}

/** Returns the set that matches the topics of `filters`, apart from those that match `except`. */
export function filterSetOf(filters: readonly string[], except: readonly string[] = []): FilterSet {
  return new FilterSet(
    filters.map((filter) =>
      except.length === 0 ? { filter, qos: 0 } : { filter, qos: 0, within: [filter], except },
    ),
  );
}

/** Sorts filters by their text, and keeps only the last occurrence of each. */
function sortedUnique(filters: Filter[]): Filter[] {
  if (filters.length < 2) return filters;
  const byName = new Map<string, Filter>();
  for (const filter of filters) byName.set(filter.filter, filter);
  return [...byName.values()].sort((a, b) => (a.filter < b.filter ? -1 : 1));
}

/** Returns a filter for each permitted part of a filter, with the same options. */
function narrowed(it: Filter): Filter[] {
  const { qos, noLocal = false, retainAsPublished = false, subscriptionId = 0, within = [it.filter] } = it;
  return within.map((filter) => ({ filter, qos, noLocal, retainAsPublished, subscriptionId }));
}

function combined(filters: readonly Filter[]): Match | null {
  if (filters.length === 0) return null;
  const match = joined(filters);
  const identified = filters.filter(({ subscriptionId }) => subscriptionId).length;
  if (identified < 2 || match.subscriptionIds.length > limits.copiesMax) return match;
  const ids = new Set(filters.map(({ subscriptionId = 0 }) => subscriptionId));
  const copies = [...ids].flatMap((id) => {
    const alike = filters.filter(({ subscriptionId = 0 }) => subscriptionId === id);
    // `alike` are the subscriptions with the same Subscription Identifier. If any of them has Retain As
    // Published, apply it to all. A session remembers only the identifier of a sent PUBLISH, so the
    // identifier alone must determine the RETAIN flag of a retransmission.
    const copy = joined(alike);
    return id === 0 || identified > limits.copiesMax ? [copy] : alike.map(({ qos }) => ({ ...copy, qos }));
  });
  return { ...match, copies };
}

function joined(filters: readonly Filter[]): Match {
  let qos: 0 | 1 | 2 = 0;
  let retainAsPublished = false;
  const subscriptionIds: number[] = [];
  for (const filter of filters) {
    if (filter.qos > qos) qos = filter.qos;
    if (filter.retainAsPublished === true) retainAsPublished = true;
    const id = filter.subscriptionId ?? 0;
    if (id !== 0 && !subscriptionIds.includes(id)) subscriptionIds.push(id);
  }
  const plain = retainAsPublished || subscriptionIds.length > 0 ? undefined : PLAIN_MATCHES[qos];
  return plain ?? { qos, retainAsPublished, subscriptionIds };
}
