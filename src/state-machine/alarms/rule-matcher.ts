/** Finds the alarm rules whose filters match a topic. */
import { TopicTrie } from "../../base/topic-names/topic-trie.ts";
import type { MutableTopic } from "../topics/topics.ts";
import { type AlarmRule, inOrder } from "./alarm-rule.ts";
import { RuleSelector } from "./rule-selector.ts";

/** The cached list of alarm rules that match a topic. Topics that match the same rules share one instance. */
class AlarmMatch {
  rules: readonly AlarmRule[];
  isStale = false;

  constructor(rules: readonly AlarmRule[]) {
    this.rules = rules;
  }
}

export type AlarmedTopic = Pick<MutableTopic, "name" | "cache">;

export class RuleMatcher {
  readonly #rules: ReadonlyMap<string, AlarmRule>;
  readonly #trie = new TopicTrie<AlarmRule>();
  /**
   * Caches lists of alarm rules, so that all topics that match the same rules use one list. The key is the
   * rules' ids joined by commas, such as "3,7".
   */
  readonly #matches = new Map<string, AlarmMatch>();
  /**
   * Selects the rules to evaluate for a message. It is rebuilt for the first message after the rules change.
   */
  #selector: RuleSelector | null = null;

  /** `rules` is the map of all alarm rules. Its owner reports each change by calling `index`. */
  constructor(rules: ReadonlyMap<string, AlarmRule>) {
    this.#rules = rules;
  }

  get selector(): RuleSelector {
    this.#selector ??= new RuleSelector(this.#rules.values());
    return this.#selector;
  }

  /** Returns the rules that match a topic name, in no particular order. */
  matching(name: string): readonly AlarmRule[] {
    return this.#rules.size === 0 ? [] : [...this.#trie.match(name)];
  }

  /** Returns the rules that match a topic, oldest first, and caches the result in the topic. */
  rulesOf(topic: AlarmedTopic): readonly AlarmRule[] {
    const { cache } = topic;
    if (cache instanceof AlarmMatch && !cache.isStale) return cache.rules;
    const rules = [...this.#trie.match(topic.name)].sort(inOrder);
    const key = rules.map(({ number }) => number).join();
    const match = this.#matches.getOrInsertComputed(key, () => new AlarmMatch(rules));
    topic.cache = match;
    return match.rules;
  }

  /** Adds a rule under its current filter, or removes it if `sign` is -1. */
  index(rule: AlarmRule, sign: 1 | -1): void {
    if (sign === 1) this.#trie.add(rule.settings.filter, rule);
    else this.#trie.remove(rule.settings.filter, rule);
    for (const match of this.#matches.values()) Object.assign(match, { rules: [], isStale: true });
    this.#matches.clear();
    this.#selector = null;
  }
}
