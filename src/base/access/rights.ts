/** The rights of one login, compiled from its grants. They never change: a change of the rules makes new ones. */
import { bridgeOf, filterMatches, isWildcard, utf8Bytes } from "../topic-names/topic-name.js";
import { areSameParts, covers, overlap } from "./filters.js";
import { NO_LIMITS, type UserLimits } from "./model.js";

/** Up to so many filters are tried one by one, which is as quick as a look-up and keeps a device's rights small. */
const FEW_FILTERS = 4;
/** Answers remembered by topic; forgotten all at once when there are too many. */
const ANSWERS_KEPT_MAX = 1_024;

interface Narrowed {
  readonly filter: string;
  readonly within?: readonly string[] | undefined;
}

/** A share has to be wholly readable: a member would else be given messages that it cannot have. */
export function isUnreadable({ within, share }: Narrowed & { readonly share: string }): boolean {
  return within !== undefined && (within.length === 0 || share !== "");
}

/** Counts against `limits.narrowedBytesMax`. */
export function narrowedBytes(subscriptions: readonly Narrowed[]): number {
  let bytes = 0;
  for (const { within } of subscriptions) for (const part of within ?? []) bytes += utf8Bytes(part);
  return bytes;
}

/** The topics of one right. */
class Scope {
  /** Sorted, so that every node narrows a subscription to the same list. */
  readonly filters: readonly string[];
  #answers: Map<string, boolean> | null = null;
  #lastAllowed: string | null = null;

  constructor(filters: readonly string[]) {
    this.filters = [...new Set(filters)].sort();
  }

  /** Whether one filter covers the whole of a topic or filter. */
  has(name: string): boolean {
    if (name === this.#lastAllowed) return true;
    const isAllowed = this.#answers?.get(name) ?? this.#decide(name);
    if (isAllowed) this.#lastAllowed = name;
    return isAllowed;
  }

  #decide(name: string): boolean {
    const test = isWildcard(name) ? covers : filterMatches;
    const isAllowed = this.filters.some((filter) => test(filter, name));
    if (this.filters.length <= FEW_FILTERS) return isAllowed;
    if (this.#answers === null || this.#answers.size === ANSWERS_KEPT_MAX) this.#answers = new Map();
    this.#answers.set(name, isAllowed);
    return isAllowed;
  }
}

export class Rights {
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
   * With `clientId`, a login that may write `#` may also write that client's state as a bridge. Any other needs a grant: a client
   * chooses its id, and could otherwise forge the state of a bridge that is down.
   */
  mayWrite(topic: string, clientId = ""): boolean {
    if (this.isAdmin || this.#write.has(topic)) return true;
    return bridgeOf(topic) === clientId && this.write.includes("#");
  }

  /** A topic, or the whole of a filter. */
  mayRead(filter: string): boolean {
    return this.isAdmin || this.#read.has(filter);
  }

  /** The readable parts of a filter; `undefined` when all of it is readable. */
  within(filter: string): readonly string[] | undefined {
    if (this.mayRead(filter)) return undefined;
    return [...new Set(this.read.flatMap((granted) => overlap(granted, filter) ?? []))];
  }

  /** The subscription with its readable parts; the same object if they have not changed. */
  narrow<Subscription extends Narrowed>(subscription: Subscription): Subscription {
    const within = this.within(subscription.filter);
    return areSameParts(within, subscription.within) ? subscription : { ...subscription, within };
  }

  /** Whether every part of a filter that was readable `before` still is. */
  keeps(before: Rights, filter: string): boolean {
    return this.mayReadAll(before.within(filter) ?? [filter]);
  }

  mayReadAll(filters: readonly string[]): boolean {
    // The parts of a narrowed `#` are the grants themselves, and may be thousands.
    const granted = new Set(filters.length > FEW_FILTERS ? this.read : []);
    return filters.every((filter) => granted.has(filter) || this.mayRead(filter));
  }
}

export const ALL_RIGHTS: Rights = new Rights([], [], NO_LIMITS, true);
export const NO_RIGHTS: Rights = new Rights([], []);
