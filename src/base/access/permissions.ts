/**
 * The permissions of one identity, compiled from its grants. They are immutable: a change to the access rules
 * creates new objects.
 */
import { bridgeOf, filterMatches, isWildcard, utf8Bytes } from "../topic-names/topic-name.js";
import { areSameParts, covers, overlap } from "./filters.js";
import { NO_LIMITS, type UserLimits } from "./model.js";

/**
 * Up to this many filters are checked linearly, without a cache. That is as fast as a lookup, and saves
 * memory for each device.
 */
const FEW_FILTERS = 4;
/**
 * The maximum number of per-topic permission results that are cached. The cache is cleared when it is full.
 */
const CACHED_RESULTS_MAX = 1_024;

interface Narrowed {
  readonly filter: string;
  readonly within?: readonly string[] | undefined;
}

/**
 * Returns whether a subscription must be denied because no part of its filter is readable. A shared
 * subscription must be fully readable, or the subscriber could be assigned messages that it may not receive.
 */
export function isSubscriptionDenied({ within, share }: Narrowed & { readonly share: string }): boolean {
  return within !== undefined && (within.length === 0 || share !== "");
}

/**
 * Returns the total UTF-8 size of the subscriptions' readable parts (`within`), which is limited by
 * `limits.narrowedBytesMax`.
 */
export function narrowedBytes(subscriptions: readonly Narrowed[]): number {
  let bytes = 0;
  for (const { within } of subscriptions) for (const part of within ?? []) bytes += utf8Bytes(part);
  return bytes;
}

/** The set of topics to which one permission (read or write) applies, defined by topic filters. */
class Scope {
  /**
   * The granted topic filters. They are sorted, so that every node computes the same list of readable parts
   * for a subscription.
   */
  readonly filters: readonly string[];
  #results: Map<string, boolean> | null = null;
  #lastAllowed: string | null = null;

  constructor(filters: readonly string[]) {
    this.filters = [...new Set(filters)].sort();
  }

  /** Returns whether a single granted filter fully covers `name`, which is a topic name or a topic filter. */
  has(name: string): boolean {
    if (name === this.#lastAllowed) return true;
    const isAllowed = this.#results?.get(name) ?? this.#decide(name);
    if (isAllowed) this.#lastAllowed = name;
    return isAllowed;
  }

  #decide(name: string): boolean {
    const test = isWildcard(name) ? covers : filterMatches;
    const isAllowed = this.filters.some((filter) => test(filter, name));
    if (this.filters.length <= FEW_FILTERS) return isAllowed;
    if (this.#results === null || this.#results.size === CACHED_RESULTS_MAX) this.#results = new Map();
    this.#results.set(name, isAllowed);
    return isAllowed;
  }
}

export class Permissions {
  readonly isAdmin: boolean;
  readonly limits: UserLimits;
  readonly #read: Scope;
  readonly #write: Scope;

  constructor(read: readonly string[], write: readonly string[], limits = NO_LIMITS, isAdmin = false) {
    this.isAdmin = isAdmin;
    this.limits = limits;
    this.#read = new Scope(isAdmin ? ["#", "$SYS/#"] : read);
    this.#write = new Scope(isAdmin ? ["#"] : write);
  }

  get read(): readonly string[] {
    return this.#read.filters;
  }

  get write(): readonly string[] {
    return this.#write.filters;
  }

  /**
   * Returns whether the client may publish to `topic`. Write permission for `#` also covers the bridge state
   * topic of `clientId`. Other clients need an explicit grant for that topic: they choose their own id, and
   * could otherwise forge the state of a bridge that is down.
   */
  mayWrite(topic: string, clientId = ""): boolean {
    if (this.isAdmin || this.#write.has(topic)) return true;
    return bridgeOf(topic) === clientId && this.write.includes("#");
  }

  /** Returns whether the client may read the given topic, or every topic that the given filter matches. */
  mayRead(filter: string): boolean {
    return this.isAdmin || this.#read.has(filter);
  }

  /**
   * Returns the intersections of `filter` with the read grants, or `undefined` if the whole filter is
   * readable.
   */
  within(filter: string): readonly string[] | undefined {
    if (this.mayRead(filter)) return undefined;
    return [...new Set(this.read.flatMap((granted) => overlap(granted, filter) ?? []))];
  }

  /**
   * Returns the subscription with `within` set to the readable parts of its filter. Returns the same object
   * if they are unchanged.
   */
  narrow<Subscription extends Narrowed>(subscription: Subscription): Subscription {
    const within = this.within(subscription.filter);
    return areSameParts(within, subscription.within) ? subscription : { ...subscription, within };
  }

  /**
   * Returns whether every part of `filter` that the permissions `before` allowed to be read is still
   * readable.
   */
  keeps(before: Permissions, filter: string): boolean {
    return this.mayReadAll(before.within(filter) ?? [filter]);
  }

  mayReadAll(filters: readonly string[]): boolean {
    // Try an exact lookup first: the readable parts of a `#` subscription are the granted filters themselves,
    // and there can be thousands.
    const granted = new Set(filters.length > FEW_FILTERS ? this.read : []);
    return filters.every((filter) => granted.has(filter) || this.mayRead(filter));
  }
}

export const ALL_PERMISSIONS: Permissions = new Permissions([], [], NO_LIMITS, true);
export const NO_PERMISSIONS: Permissions = new Permissions([], []);
