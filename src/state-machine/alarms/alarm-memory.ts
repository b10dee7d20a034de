/** Accounts for the memory of alarms, in total and for each user who created a monitored topic. */
import type { Holdings } from "../holdings.ts";
import type { AlarmRule, Watch } from "./alarm-rule.ts";
import { raisedCost, watchCost } from "./costs.ts";
import type { RuleMatcher } from "./rule-matcher.ts";

export interface MemoryHost {
  readonly topics: {
    names(): Iterable<string>;
    namesMatching(filter: string): readonly string[];
    userOf(name: string): string | undefined;
    byName(name: string): { readonly user: string } | undefined;
  };
  readonly holdings: Pick<Holdings, "count">;
}

export class AlarmMemory {
  /** The estimated memory use of all alarm state, in bytes. See footprint.ts. */
  bytes = 0;
  readonly #host: MemoryHost;
  readonly #rules: ReadonlyMap<string, AlarmRule>;
  readonly #matcher: RuleMatcher;

  constructor(host: MemoryHost, rules: ReadonlyMap<string, AlarmRule>, matcher: RuleMatcher) {
    this.#host = host;
    this.#rules = rules;
    this.#matcher = matcher;
  }

  /** Returns the bytes of memory that alarm rules would reserve for a new topic with this name. */
  costOfName(name: string): number {
    return this.#notWatching(name).reduce((bytes, rule) => bytes + watchCost(rule.name, name), 0);
  }

  /**
   * Returns the bytes of memory that the alarm rule `name` needs to start monitoring the topics that match
   * `filter`. Topics that it already monitors are not counted.
   */
  costOfRule(name: string, filter: string): number {
    return this.#unwatched(name, filter).reduce((bytes, topic) => bytes + watchCost(name, topic), 0);
  }

  /**
   * Adds the memory that alarm rules need to monitor the topic `name` to the usage of `user`, or subtracts it
   * if `sign` is -1. The topic need not exist yet: the memory is reserved as soon as a will message or
   * delayed publish is addressed to it.
   */
  named(name: string, user: string, sign: 1 | -1): void {
    for (const rule of this.#notWatching(name)) this.#charge(user, watchCost(rule.name, name), sign);
  }

  /**
   * Reserves (`sign` is 1) or releases (`sign` is -1) the memory that an alarm rule will need once it starts
   * monitoring the topic `name`. The memory counts against the topic's creator. Does nothing for an unknown
   * topic.
   */
  chargeName(rule: AlarmRule, name: string, sign: 1 | -1): void {
    const user = this.#host.topics.userOf(name);
    if (user !== undefined) this.#charge(user, watchCost(rule.name, name), sign);
  }

  /**
   * Adds the memory of one topic's alarm to the usage of the topic's creator, or subtracts it if `sign` is
   * -1. Until the alarm is raised, this includes room for the retained message that will announce it.
   * Afterwards that message is counted like any other retained message.
   */
  chargeWatch({ rule, topic, user, phase }: Watch, sign: 1 | -1): void {
    this.#charge(
      user,
      watchCost(rule.name, topic) - (phase === "raised" ? raisedCost(rule.name, topic) : 0),
      sign,
    );
  }

  /** Reserves (`sign` is 1) or releases (`sign` is -1) memory for the topics that a rule has yet to monitor. */
  chargeUnwatched(rule: AlarmRule, sign: 1 | -1): void {
    for (const name of this.#unwatched(rule.name, rule.settings.filter)) this.chargeName(rule, name, sign);
  }

  #notWatching(name: string): readonly AlarmRule[] {
    return this.#matcher.matching(name).filter(({ watches }) => !watches.has(name));
  }

  #unwatched(rule: string, filter: string): readonly string[] {
    const watches = this.#rules.get(rule)?.watches;
    return this.#host.topics.namesMatching(filter).filter((name) => !watches?.has(name));
  }

  /**
   * Adds (`sign` is 1) or subtracts (`sign` is -1) `bytes` of alarm state in the memory usage of `user`, who
   * created the monitored topic. Otherwise a user could fill the node's memory by creating many topics that
   * match an administrator's alarm rule.
   */
  #charge(user: string, bytes: number, sign: 1 | -1): void {
    this.bytes += sign * bytes;
    this.#host.holdings.count(user, sign).topicMemory += sign * bytes;
  }
}
