/**
 * The permissions of one identity, compiled from its grants. They are immutable: a change to the access rules
 * creates new objects.
 */
import { bridgeOf, filterMatches, isWildcard, utf8Bytes } from "../topic-names/topic-name.js";
import { areSameParts, covers, overlap } from "./filters.js";
import { NO_LIMITS, type UserLimits } from "./model.js";

/**
 * If a client is granted at most this many topic filters, a permission check simply tests each one and caches
 * nothing. That is as fast as a cache lookup, and saves memory for each client.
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
 * Returns whether a subscription must be denied for lack of read permission. An ordinary subscription is
 * denied only if the client may read none of the matching topics. A shared subscription is denied unless the
 * client may read all of them, because any matching message could be assigned to it.
 */
export function isSubscriptionDenied({ within, share }: Narrowed & { readonly share: string }): boolean {
  return within !== undefined && (within.length === 0 || share !== "");
}

/**
 * A subscription that a client may read only in part is replaced by narrower topic filters, stored in
 * `within`. Returns the total UTF-8 size of those filters, for the check against `limits.narrowedBytesMax`.
 */
export function narrowedBytes(subscriptions: readonly Narrowed[]): number {
  let bytes = 0;
  for (const { within } of subscriptions) for (const part of within ?? []) bytes += utf8Bytes(part);
  return bytes;
}

/** The set of topics to which one permission applies, defined by topic filters. */
class Scope {
  /**
   * The topic filters on which the client has this permission. They are sorted, so that every node gets an
   * identical result when it restricts a subscription to them.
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

/** Most clients have no `publisher` permission, and share this scope to save memory. */
const NO_TOPICS = new Scope([]);

export class Permissions {
  readonly isAdmin: boolean;
  readonly limits: UserLimits;
  readonly #read: Scope;
  readonly #write: Scope;
  readonly #publisher: Scope;

  constructor(
    read: readonly string[],
    write: readonly string[],
    limits = NO_LIMITS,
    isAdmin = false,
    publisher: readonly string[] = [],
  ) {
    this.isAdmin = isAdmin;
    this.limits = limits;
    this.#read = new Scope(isAdmin ? ["#", "$SYS/#"] : read);
    this.#write = new Scope(isAdmin ? ["#"] : write);
    this.#publisher = isAdmin || publisher.length === 0 ? NO_TOPICS : new Scope(publisher);
  }

  get read(): readonly string[] {
    return this.#read.filters;
  }

  get write(): readonly string[] {
    return this.#write.filters;
  }

  /** The filters of the client's `publisher` grants. Empty for an administrator, who needs none. */
  get publisher(): readonly string[] {
    return this.#publisher.filters;
  }

  /**
   * Returns whether the client may publish to `topic`.
   *
   * As a special case, a mosquitto bridge may report its status on `$SYS/broker/connection/ID/state`, where
   * ID is its `clientId`. This requires write permission for `#`, because otherwise anyone could connect with
   * an offline bridge's id and forge its status.
   */
  mayWrite(topic: string, clientId = ""): boolean {
    if (this.isAdmin || this.#write.has(topic)) return true;
    return bridgeOf(topic) === clientId && this.write.includes("#");
  }

  /** Returns whether the client may read the given topic, or every topic that the given filter matches. */
  mayRead(filter: string): boolean {
    return this.isAdmin || this.#read.has(filter);
  }

  /** Returns whether the client has the `publisher` permission for a topic, or for all that a filter matches. */
  maySeePublisher(filter: string): boolean {
    return this.isAdmin || this.#publisher.has(filter);
  }

  /**
   * Returns the part of `filter` that the client may read, but for which it lacks the `publisher` permission.
   * Returns `undefined` if there is none, which is the condition for asking for publishers with this filter.
   */
  withoutPublisher(filter: string): string | undefined {
    if (this.maySeePublisher(filter)) return undefined;
    return (this.within(filter) ?? [filter]).find((part) => !this.maySeePublisher(part));
  }

  /**
   * Restricts a topic filter to what the client may read. For example, `a/#` gives `["a/b"]` if the client
   * may read only `a/b`. Returns `undefined` if it may read everything that the filter matches.
   */
  within(filter: string): readonly string[] | undefined {
    if (this.mayRead(filter)) return undefined;
    return [...new Set(this.read.flatMap((granted) => overlap(granted, filter) ?? []))];
  }

  /**
   * Restricts a subscription to the topics that the client may read. Returns a copy whose `within` field
   * lists the permitted filters, or the same object if that field is already correct.
   */
  narrow<Subscription extends Narrowed>(subscription: Subscription): Subscription {
    const within = this.within(subscription.filter);
    return areSameParts(within, subscription.within) ? subscription : { ...subscription, within };
  }

  /**
   * Returns whether a subscription to `filter` loses no topics when the client's permissions change. `before`
   * holds the old permissions, and this object the new ones. The result is false if a matching topic was
   * readable before, but no longer is.
   */
  keeps(before: Permissions, filter: string): boolean {
    return this.mayReadAll(before.within(filter) ?? [filter]);
  }

  mayReadAll(filters: readonly string[]): boolean {
    // If there are many `filters` to check, put the client's read permissions in a set. A filter is often
    // identical to one of those permissions, and a set lookup finds that faster than wildcard matching.
    const granted = new Set(filters.length > FEW_FILTERS ? this.read : []);
    return filters.every((filter) => granted.has(filter) || this.mayRead(filter));
  }
}

export const ALL_PERMISSIONS: Permissions = new Permissions([], [], NO_LIMITS, true);
export const NO_PERMISSIONS: Permissions = new Permissions([], []);
