/**
 * A memory-efficient representation of subscriptions. They far outnumber sessions and mostly have equal
 * options, so they share their options objects.
 */
import { areNarrowedAlike } from "../../base/access/filters.ts";
import type { SubscriptionOptions } from "./commands.ts";
import type { SessionSubscription } from "./session-view.ts";

/** A subscription's options without its filter; many subscriptions share one object. */
export interface SubscriptionTerms extends Omit<SubscriptionOptions, "filter"> {
  /** The id of the shared subscription, or 0 for a non-shared subscription. */
  readonly source: number;
}

/**
 * The number of slots in the cache that lets subscriptions with equal options share one options object. The
 * slot is computed from the options. A cache miss only costs one more object.
 */
const TERM_SLOTS = 1024;
const recentTerms: (SubscriptionTerms | undefined)[] = new Array(TERM_SLOTS).fill(undefined);

export function termsOf(options: Omit<SubscriptionOptions, "filter">, source: number): SubscriptionTerms {
  const { share, qos, noLocal, retainAsPublished, retainHandling, subscriptionId, within } = options;
  const { withPublisher, except } = options;
  const flags = qos | (retainHandling << 2) | (noLocal ? 16 : 0) | (retainAsPublished ? 32 : 0);
  const slot = (flags ^ (subscriptionId << 4)) & (TERM_SLOTS - 1);
  const known = recentTerms[slot];
  if (
    known !== undefined &&
    known.source === source &&
    known.share === share &&
    areSameTerms(known, options) &&
    known.retainHandling === retainHandling &&
    known.withPublisher === withPublisher
  ) {
    return known;
  }
  const terms = { share, qos, noLocal, retainAsPublished, retainHandling, subscriptionId, source, within };
  recentTerms[slot] = Object.freeze(
    withPublisher || except
      ? { ...terms, ...(withPublisher && { withPublisher }), ...(except && { except }) }
      : terms,
  );
  return recentTerms[slot];
}

/**
 * Returns whether two sets of subscription options produce the same packets for the same messages. Retain
 * Handling is irrelevant to that. So is `withPublisher`, which applies to earlier messages too.
 */
export function areSameTerms(
  a: Omit<SubscriptionOptions, "filter" | "share">,
  b: Omit<SubscriptionOptions, "filter" | "share">,
): boolean {
  return (
    a.qos === b.qos &&
    a.noLocal === b.noLocal &&
    a.retainAsPublished === b.retainAsPublished &&
    a.subscriptionId === b.subscriptionId &&
    areNarrowedAlike(a, b)
  );
}

export class StoredSubscription implements SessionSubscription {
  readonly filter: string;
  readonly since: number;
  terms: SubscriptionTerms;
  /**
   * The position of the stream's newest message when this subscription was removed or replaced, or 0 while it
   * is active. Messages up to that position are still delivered.
   */
  end: number;

  constructor(filter: string, terms: SubscriptionTerms, since: number, end = 0) {
    this.filter = filter;
    this.terms = terms;
    this.since = since;
    this.end = end;
  }

  get stands(): boolean {
    return this.end === 0;
  }

  get until(): number {
    return this.end === 0 ? Number.POSITIVE_INFINITY : this.end;
  }

  get share(): string {
    return this.terms.share;
  }

  get qos(): 0 | 1 | 2 {
    return this.terms.qos;
  }

  get noLocal(): boolean {
    return this.terms.noLocal;
  }

  get retainAsPublished(): boolean {
    return this.terms.retainAsPublished;
  }

  get retainHandling(): 0 | 1 | 2 {
    return this.terms.retainHandling;
  }

  get subscriptionId(): number {
    return this.terms.subscriptionId;
  }

  get within(): readonly string[] | undefined {
    return this.terms.within;
  }

  get except(): readonly string[] | undefined {
    return this.terms.except;
  }

  get withPublisher(): boolean | undefined {
    return this.terms.withPublisher;
  }

  get source(): number {
    return this.terms.source;
  }
}
