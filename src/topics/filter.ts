/** Defines a topic filter with its options, and sums up what a set of them has in common. */
import { areNarrowedAlike, type Narrowed } from "../base/access/filters.ts";
import type { FilterFootprint } from "../base/limits/limits.ts";
import { isWildcard } from "../base/topic-names/topic-name.ts";

/** A topic filter with its subscription options. Protocols without QoS use 0 and omit the other options. */
export interface Filter extends Narrowed {
  readonly qos: 0 | 1 | 2;
  /** The No Local option: whether the subscriber's own messages are excluded (MQTT 5.0, 3.8.3.1). */
  readonly noLocal?: boolean;
  /** Whether the RETAIN flag is forwarded as it was published (MQTT 5.0, 3.8.3.1). */
  readonly retainAsPublished?: boolean;
  /** The Subscription Identifier, which is 0 or absent if there is none (MQTT 5.0, 3.8.2.1.2). */
  readonly subscriptionId?: number;
}

/** Digits of a 28-bit subscription identifier (MQTT 5.0, 3.8.2.1.2) in base 36. */
const ID_DIGITS = 6;
const BASE_36 = "0123456789abcdefghijklmnopqrstuvwxyz";

const NO_EXCEPTIONS: readonly string[] = [];

/** Returns the filters against which messages are matched: the filter itself, or its permitted parts. */
export function partsOf({ filter, within }: Filter): readonly string[] {
  return within ?? [filter];
}

/**
 * Encodes a filter's options as a string: one character for the QoS and flags, followed by the Subscription
 * Identifier if there is one.
 */
export function optionsKey({ qos, noLocal, retainAsPublished, subscriptionId = 0 }: Filter): string {
  const bits =
    qos + (noLocal === true ? 4 : 0) + (retainAsPublished === true ? 8 : 0) + (subscriptionId === 0 ? 0 : 16);
  const id = subscriptionId === 0 ? "" : subscriptionId.toString(36).padStart(ID_DIGITS, "0");
  return BASE_36.charAt(bits) + id;
}

/** Returns whether two subscriptions to one filter deliver the same packets. `undefined` stands for none. */
export function deliverAlike(a: Filter | undefined, b: Filter | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  return optionsKey(a) === optionsKey(b) && areNarrowedAlike(a, b);
}

/** Returns what `filters` add to the estimate of a subscriber's memory, given the length of their text. */
export function footprintOf(filters: readonly Filter[], characters: number): FilterFootprint {
  let parts = 0;
  let wildcards = 0;
  for (const filter of filters) {
    for (const part of partsOf(filter)) {
      parts += 1;
      wildcards += Number(isWildcard(part));
    }
  }
  return { filters: filters.length, parts, wildcards, characters };
}

/** Counts the options of a set of filters, to which filters can be added and from which they can be removed. */
export class FilterTally {
  size = 0;
  /** The number of filters against which messages are matched. See `partsOf`. */
  parts = 0;
  /** The number of filters that permissions have narrowed. */
  narrowed = 0;
  /** The number of parts with the No Local option. */
  noLocal = 0;
  /** For each combination of options, a filter that has it and the number of parts that do. */
  readonly #byOptions = new Map<string, { readonly example: Filter; parts: number }>();
  /** The number of filters that name each denied filter. */
  #denials: Map<string, number> | null = null;
  #except: readonly string[] | null = NO_EXCEPTIONS;

  constructor(filters: readonly Filter[]) {
    for (const filter of filters) this.count(filter, 1);
  }

  /** The denied filters. It is the same array for as long as they stay the same. */
  get except(): readonly string[] {
    this.#except ??= [...(this.#denials?.keys() ?? [])];
    return this.#except;
  }

  /**
   * A filter whose options apply to every message, whichever filter it matches. There is one if there is a
   * single part, or if all have equal options and no Subscription Identifier.
   */
  get uniform(): Filter | undefined {
    if (this.#byOptions.size !== 1) return undefined;
    const example = this.#byOptions.values().next().value?.example;
    return this.parts === 1 || !example?.subscriptionId ? example : undefined;
  }

  count(filter: Filter, sign: 1 | -1): void {
    const parts = sign * (filter.within?.length ?? 1);
    this.size += sign;
    this.parts += parts;
    if (filter.noLocal === true) this.noLocal += parts;
    const key = optionsKey(filter);
    const alike = this.#byOptions.get(key) ?? { example: filter, parts: 0 };
    alike.parts += parts;
    if (alike.parts === 0) this.#byOptions.delete(key);
    else this.#byOptions.set(key, alike);
    if (filter.within === undefined) return;
    this.narrowed += sign;
    for (const denied of filter.except ?? NO_EXCEPTIONS) {
      this.#denials ??= new Map();
      const { size } = this.#denials;
      addCount(this.#denials, denied, sign);
      if (this.#denials.size !== size) this.#except = null;
    }
  }
}

/** Adds `more` to the count of `key`. A count of 0 is not stored. */
export function addCount<Key>(counts: Map<Key, number>, key: Key, more: number): void {
  const count = (counts.get(key) ?? 0) + more;
  if (count === 0) counts.delete(key);
  else counts.set(key, count);
}
