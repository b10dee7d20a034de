/**
 * The permissions of one identity, compiled from its grants and deny rules. Every way of reading or writing a
 * topic is decided here. They are immutable: a change to the access rules creates new objects.
 */
import { bridgeOf, filterMatches, isReplyTopic, isWildcard, utf8Bytes } from "../topic-names/topic-name.ts";
import type { Denial } from "./denials.ts";
import { areNarrowedAlike, covers, type Narrowed, overlap } from "./filters.ts";
import { type AccessGrant, NO_LIMITS, type Permission, type UserLimits } from "./model.ts";

/**
 * If a client is granted at most this many topic filters, a permission check simply tests each one and caches
 * nothing. That is as fast as a cache lookup, and saves memory for each client.
 */
const FEW_FILTERS = 4;
/**
 * The maximum number of per-topic permission results that are cached. The cache is cleared when it is full.
 */
const CACHED_RESULTS_MAX = 1_024;

const NONE: readonly string[] = [];

/**
 * Returns whether a subscription must be denied for lack of read permission. An ordinary subscription is
 * denied only if the client may read none of the matching topics. Below cluster version 12, a shared
 * subscription is denied unless the client may read all of them, because any message could be assigned to it.
 */
export function isSubscriptionDenied({ within, share }: Narrowed & { readonly share: string }): boolean {
  return within !== undefined && (within.length === 0 || share !== "");
}

/**
 * A subscription that a client may read only in part is replaced by narrower topic filters, stored in
 * `within` and `except`. Returns the total UTF-8 size of those filters, for the check against
 * `limits.narrowedBytesMax`.
 */
export function narrowedBytes(subscriptions: readonly Narrowed[]): number {
  let bytes = 0;
  for (const { within = NONE, except = NONE } of subscriptions) {
    for (const part of within) bytes += utf8Bytes(part);
    for (const part of except) bytes += utf8Bytes(part);
  }
  return bytes;
}

/** Returns whether a filter matches a topic name, or any of the topics that another filter matches. */
function meets(filter: string, name: string): boolean {
  return isWildcard(name) ? overlap(filter, name) !== null : filterMatches(filter, name);
}

function sortedUnique(filters: readonly string[]): readonly string[] {
  return filters.length === 0 ? NONE : [...new Set(filters)].sort();
}

/** The set of topics to which one permission applies: those that are granted and not denied. */
class Scope {
  /**
   * The topic filters on which the client was granted this permission. They are sorted, as is `denied`, so
   * that every node gets an identical result when it restricts a subscription to them.
   */
  readonly filters: readonly string[];
  readonly denied: readonly string[];
  #results: Map<string, boolean> | null = null;
  #lastAllowed: string | null = null;

  constructor(filters: readonly string[], denied = NONE) {
    this.filters = sortedUnique(filters);
    this.denied = sortedUnique(denied);
  }

  /**
   * Returns whether a single granted filter fully covers `name`, which is a topic name or a topic filter, and
   * no part of it is denied.
   */
  has(name: string): boolean {
    if (name === this.#lastAllowed) return true;
    const isAllowed = this.#results?.get(name) ?? this.#decide(name);
    if (isAllowed) this.#lastAllowed = name;
    return isAllowed;
  }

  /** Like `has`, but ignores the denied topics that one of the filters in `except` leaves out anyway. */
  hasAllBut(name: string, except: readonly string[]): boolean {
    if (except.length === 0 || this.denied.length === 0) return this.has(name);
    const isLeftOut = (denied: string): boolean => {
      const both = overlap(denied, name);
      return both === null || except.some((filter) => covers(filter, both));
    };
    return this.isGranted(name) && this.denied.every(isLeftOut);
  }

  isGranted(name: string): boolean {
    const test = isWildcard(name) ? covers : filterMatches;
    return this.filters.some((filter) => test(filter, name));
  }

  isDenied(name: string): boolean {
    return this.denied.length > 0 && this.denied.some((filter) => meets(filter, name));
  }

  #decide(name: string): boolean {
    const isAllowed = this.isGranted(name) && !this.isDenied(name);
    if (this.filters.length + this.denied.length <= FEW_FILTERS) return isAllowed;
    if (this.#results === null || this.#results.size === CACHED_RESULTS_MAX) this.#results = new Map();
    this.#results.set(name, isAllowed);
    return isAllowed;
  }
}

/** Most clients have no `publisher` permission, and share this scope to save memory. */
const NO_TOPICS = new Scope([]);

/** What is taken away from a client's grants. It does not apply to administrators. */
export interface Restrictions {
  readonly denials: readonly Denial[];
  /** Whether the issuer of the client's token forbids delayed messages and schedules. */
  readonly forbidsDelayed: boolean;
}

const UNRESTRICTED: Restrictions = { denials: [], forbidsDelayed: false };

export class Permissions {
  readonly isAdmin: boolean;
  readonly limits: UserLimits;
  readonly #read: Scope;
  readonly #write: Scope;
  readonly #publisher: Scope;
  readonly #restrictions: Restrictions;

  constructor(
    read: readonly string[],
    write: readonly string[],
    limits = NO_LIMITS,
    isAdmin = false,
    publisher: readonly string[] = [],
    restrictions = UNRESTRICTED,
  ) {
    this.isAdmin = isAdmin;
    this.limits = limits;
    this.#restrictions = isAdmin ? UNRESTRICTED : restrictions;
    const denied = (right: Permission): readonly string[] =>
      this.#restrictions.denials.flatMap(({ rule, filters }) => (rule.right === right ? filters : []));
    this.#read = new Scope(isAdmin ? ["#", "$SYS/#"] : read, denied("read"));
    this.#write = new Scope(isAdmin ? ["#"] : write, denied("write"));
    const hidden = denied("publisher");
    this.#publisher =
      isAdmin || publisher.length + hidden.length === 0 ? NO_TOPICS : new Scope(publisher, hidden);
  }

  /** The filters of the client's `read` grants. Deny rules may take topics out of them, so ask `mayRead` too. */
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

  /** The filters that deny rules take away from the client, by permission. */
  get denied(): Readonly<Record<Permission, readonly string[]>> {
    return { read: this.#read.denied, write: this.#write.denied, publisher: this.#publisher.denied };
  }

  /** A string that is equal for clients who may read the same topics. */
  get readKey(): string {
    return this.isAdmin ? "\0" : [...this.read, "", ...this.#read.denied].join("\n");
  }

  /** Whether the client may create, list and cancel delayed messages and schedules on topics that allow it. */
  get mayDelay(): boolean {
    return !this.#restrictions.forbidsDelayed;
  }

  /** Returns a deny rule that applies to a topic, or to any topic that a filter matches. */
  denialOf(right: Permission, name: string): AccessGrant | undefined {
    return this.#restrictions.denials.find(
      ({ rule, filters }) => rule.right === right && filters.some((filter) => meets(filter, name)),
    )?.rule;
  }

  /**
   * Returns whether a deny rule keeps the client from reading a topic, or all that a filter matches. Routes that
   * show a monitor such names without a grant on them leave these out.
   */
  hides(name: string): boolean {
    return this.#read.denied.some((denied) => covers(denied, name));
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
    return bridgeOf(topic) === clientId && this.write.includes("#") && !this.#write.isDenied(topic);
  }

  /**
   * Returns whether `topic` is a reply topic to which the client may publish. That needs no grant on the topic,
   * because only a reader of the request knows it. `submitReply` checks the rest.
   */
  mayReply(topic: string): boolean {
    return isReplyTopic(topic) && !this.#write.isDenied(topic);
  }

  /** Returns whether the client may read the given topic, or every topic that the given filter matches. */
  mayRead(filter: string): boolean {
    return this.isAdmin || this.#read.has(filter);
  }

  /** Returns whether one `read` grant covers all that a filter matches, whatever deny rules take out of it. */
  hasReadGrant(filter: string): boolean {
    return this.isAdmin || this.#read.isGranted(filter);
  }

  /**
   * Returns whether the client has the `publisher` permission for a topic, or for all that a filter matches,
   * apart from the topics that it is denied to read.
   */
  maySeePublisher(filter: string): boolean {
    return this.isAdmin || this.#publisher.hasAllBut(filter, isWildcard(filter) ? this.#read.denied : NONE);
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
   * Restricts a topic filter to the parts of which the client may read anything. For example, `a/#` gives
   * `["a/b"]` if the client may read only `a/b`. Returns `undefined` if it may read everything that the filter
   * matches. A part can still contain denied topics, so use `narrow` to select messages.
   */
  within(filter: string): readonly string[] | undefined {
    if (this.mayRead(filter)) return undefined;
    const parts =
      this.#read.denied.length > 0 && this.#read.isGranted(filter)
        ? [filter]
        : [...new Set(this.read.flatMap((granted) => overlap(granted, filter) ?? []))];
    return parts.filter((part) => !this.hides(part));
  }

  /**
   * Restricts a subscription to the topics that the client may read. Returns a copy with new `within` and
   * `except` fields, or the same object if those are already correct.
   */
  narrow<Subscription extends Narrowed>(subscription: Subscription): Subscription {
    const within = this.within(subscription.filter);
    const except = within && this.#deniedIn(within);
    if (areNarrowedAlike({ within, except }, subscription)) return subscription;
    // Leave the field out where it is not needed, because it takes memory in every narrowed subscription.
    return { ...subscription, within, ...((except ?? subscription.except) && { except }) };
  }

  #deniedIn(parts: readonly string[]): readonly string[] | undefined {
    const denied = this.#read.denied.filter((filter) => parts.some((part) => meets(filter, part)));
    return denied.length === 0 ? undefined : denied;
  }

  /** Returns whether the client may read everything that a subscription delivers, as it was narrowed earlier. */
  keeps({ filter, within = [filter], except }: Narrowed): boolean {
    return this.mayReadAll(within, except);
  }

  /** Returns whether the client may read all topics of `filters`, apart from those that match `except`. */
  mayReadAll(filters: readonly string[], except = NONE): boolean {
    // If there are many `filters` to check, put the client's read permissions in a set. A filter is often
    // identical to one of those permissions, and a set lookup finds that faster than wildcard matching.
    const granted = new Set(filters.length > FEW_FILTERS ? this.read : []);
    return filters.every(
      (filter) =>
        this.isAdmin ||
        (granted.has(filter) && !this.#read.isDenied(filter)) ||
        this.#read.hasAllBut(filter, except),
    );
  }
}

export const ALL_PERMISSIONS: Permissions = new Permissions([], [], NO_LIMITS, true);
export const NO_PERMISSIONS: Permissions = new Permissions([], []);
