/**
 * The filters of one subscriber as a value: two subscribers with the same filters and options have equal keys and share one topic
 * broker, and so every encoded byte.
 */

import { firstIndex } from "../../common/search.js";
import { limits } from "../base/limits/limits.js";
import { filterMatches, isWildcard } from "../base/topic-names/topic-name.js";
import { TopicTrie } from "../base/topic-names/topic-trie.js";

/** One filter with its options. Protocols that know no QoS use 0 and leave the rest out. */
export interface Filter {
  readonly filter: string;
  readonly qos: 0 | 1 | 2;
  /** Messages of the subscriber itself do not match (MQTT 5.0, 3.8.3.1). */
  readonly noLocal?: boolean;
  /** The RETAIN flag is forwarded as it was published (3.8.3.1). */
  readonly retainAsPublished?: boolean;
  /** 0 or missing for none (3.8.2.1.2). */
  readonly subscriptionId?: number;
  /** Only these parts of the filter match: the subscriber may not read the rest. */
  readonly within?: readonly string[] | undefined;
}

/** How a message goes to the subscriber: the combined options of all matching filters. */
export interface Match {
  /** The highest (MQTT-3.3.4-2). */
  readonly qos: 0 | 1 | 2;
  /** True if any matching filter asks for it. */
  readonly retainAsPublished: boolean;
  /**
   * The identifiers of all matching filters (MQTT-3.3.4-4), without duplicates: libmosquitto treats a second such
   * property as an error and reconnects for the same message endlessly, and MQTT.js gives a list where programs expect
   * a number.
   */
  readonly subscriptionIds: readonly number[];
  /** Where several filters have an identifier, equal or not: a match for each, and one for those without (MQTT-3.3.4-5). */
  readonly copies?: readonly Match[];
}

/** The cache of matches by topic is cleared at this size. */
const MATCHES_KEPT_MAX = 1_024;

/** From this many filters on, a search is faster than trying each. */
const SEARCHED_MIN = 16;

/** Digits of a 28-bit subscription identifier (MQTT 5.0, 3.8.2.1.2) in base 36. */
const ID_DIGITS = 6;

/** By QoS: the matches without options, which most sets share. */
const PLAIN_MATCHES = ([0, 1, 2] as const).map(
  (qos): Match => ({ qos, retainAsPublished: false, subscriptionIds: [] }),
);

export class FilterSet {
  /** As subscribed: sorted by filter, no filter twice. */
  readonly asked: readonly Filter[];
  /** As routed: a narrowed filter is replaced by its parts, which two of them may have in common. */
  readonly filters: readonly Filter[];
  /** The `publisher` that No Local filters exclude; 0 when no filter has that option. */
  readonly excluding: number;
  /** Equal for equal sets, and only for them (a filter has no NUL). */
  readonly key: string;
  /** The only topic this set can match, or `null` when it has several filters, none, or a wildcard. */
  readonly exactTopic: string | null;
  /** The match of every filter, when all have the same options. */
  readonly #uniform: Match | null;
  readonly #isUniformlyNoLocal: boolean;
  /** Cache by topic, with a leading NUL for the subscriber's own messages. Created lazily: most sets never need it. */
  #byTopic: Map<string, Match | null> | null = null;
  /** The places in `asked` of the filters that are not found by their names. Created lazily. */
  #wide: TopicTrie<number> | null = null;

  /**
   * Takes valid filters; of a repeated filter the last counts (MQTT-3.8.4-3). An empty set matches nothing. `excluding`
   * is the subscriber's own `publisher` number, used for No Local.
   */
  constructor(filters: Iterable<Filter>, excluding = 0) {
    const byName = new Map<string, Filter>();
    for (const filter of filters) byName.set(filter.filter, filter);
    this.asked = [...byName.values()].sort((a, b) => (a.filter < b.filter ? -1 : 1));
    const isNarrowed = this.asked.some(({ within }) => within !== undefined);
    this.filters = isNarrowed ? this.asked.flatMap(partsOf) : this.asked;
    this.excluding = this.filters.some(({ noLocal }) => noLocal === true) ? excluding : 0;
    const names = this.asked.map((it) => optionsKey(it) + (it.within?.join("\0\0") ?? it.filter)).join("\0");
    const key = this.excluding === 0 ? names : `!${this.excluding}\0${names}`;
    // A wildcard that is narrowed to one topic does not end with that topic, so it cannot share the topic's broker.
    this.key = isNarrowed ? `~${key}` : key;
    const [only, second] = this.filters;
    const isExact = !isNarrowed && only !== undefined && second === undefined && !isWildcard(only.filter);
    this.exactTopic = isExact ? only.filter : null;
    this.#uniform = uniformMatch(this.filters);
    this.#isUniformlyNoLocal = only?.noLocal === true;
  }

  /** Whether any filter matches the topic, ignoring No Local. */
  matches(topic: string): boolean {
    if (this.filters.length >= SEARCHED_MIN) return this.#placesMatching(topic).size > 0;
    return this.filters.some(({ filter }) => filterMatches(filter, topic));
  }

  /** In the order of `asked`. */
  #matching(topic: string): Filter[] {
    const { asked } = this;
    if (this.filters.length < SEARCHED_MIN)
      return asked.filter(({ filter, within = [filter] }) =>
        within.some((part) => filterMatches(part, topic)),
      );
    return [...this.#placesMatching(topic)].sort((a, b) => a - b).flatMap((at) => asked[at] ?? []);
  }

  #placesMatching(topic: string): Set<number> {
    const { asked } = this;
    if (this.#wide === null) {
      this.#wide = new TopicTrie();
      for (const [at, { filter, within }] of asked.entries())
        for (const part of within ?? (isWildcard(filter) ? [filter] : [])) this.#wide.add(part, at);
    }
    const places = this.#wide.match(topic);
    const named = firstIndex(asked, ({ filter }) => filter >= topic);
    if (asked[named]?.filter === topic && asked[named].within === undefined) places.add(named);
    return places;
  }

  /** How a message to `topic` of `publisher` (0 for none) goes to the subscriber; `null` when nothing matches. */
  matchFor(topic: string, publisher = 0): Match | null {
    const isOwn = publisher !== 0 && publisher === this.excluding;
    const key = isOwn ? `\0${topic}` : topic;
    this.#byTopic ??= new Map();
    let match = this.#byTopic.get(key);
    if (match === undefined) {
      match = combined(this.#matching(topic).filter(({ noLocal }) => !(isOwn && noLocal === true)));
      if (this.#byTopic.size === MATCHES_KEPT_MAX) this.#byTopic.clear();
      this.#byTopic.set(key, match);
    }
    return match;
  }

  /** `matchFor` for a topic that is known to match. Skips the matching when all filters have the same options. */
  knownMatchOf(topic: string, publisher: number): Match | null {
    if (this.#uniform === null) return this.matchFor(topic, publisher);
    if (this.#isUniformlyNoLocal && publisher !== 0 && publisher === this.excluding) return null;
    return this.#uniform;
  }
}

function partsOf(it: Filter): Filter[] {
  const { qos, noLocal = false, retainAsPublished = false, subscriptionId = 0, within = [it.filter] } = it;
  return within.map((filter) => ({ filter, qos, noLocal, retainAsPublished, subscriptionId }));
}

/** QoS and options in a character, the identifier behind it where there is one. */
function optionsKey({ qos, noLocal, retainAsPublished, subscriptionId = 0 }: Filter): string {
  const bits =
    qos + (noLocal === true ? 4 : 0) + (retainAsPublished === true ? 8 : 0) + (subscriptionId === 0 ? 0 : 16);
  const id = subscriptionId === 0 ? "" : subscriptionId.toString(36).padStart(ID_DIGITS, "0");
  return `${bits.toString(36)}${id}`;
}

function uniformMatch(filters: readonly Filter[]): Match | null {
  const [first, second] = filters;
  if (first === undefined) return null;
  const isUniform =
    second === undefined ||
    (!first.subscriptionId && filters.every((filter) => optionsKey(filter) === optionsKey(first)));
  return isUniform ? combined([first]) : null;
}

function combined(filters: readonly Filter[]): Match | null {
  if (filters.length === 0) return null;
  const match = joined(filters);
  const identified = filters.filter(({ subscriptionId }) => subscriptionId).length;
  if (identified < 2 || match.subscriptionIds.length > limits.copiesMax) return match;
  const ids = new Set(filters.map(({ subscriptionId = 0 }) => subscriptionId));
  const copies = [...ids].flatMap((id) => {
    const alike = filters.filter(({ subscriptionId = 0 }) => subscriptionId === id);
    // Copies with one identifier share their RETAIN flag: a listed exchange does not say which of them it is.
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
