/**
 * Finds the retention rule that applies to a topic. A rule set is immutable, so a retention run can use the
 * same set from start to end.
 */
import { isImportedTopic } from "../../base/topic-names/imported-topic.ts";
import { specificityOf } from "../../base/topic-names/specificity.ts";
import { TopicTrie } from "../../base/topic-names/topic-trie.ts";
import type { RetentionRule } from "./commands.ts";
import { IMPORT_RULE } from "./import-budget.ts";

/**
 * The cached result of looking up a topic's retention rule. All topics with the same result share one
 * instance.
 */
export interface RuleMatch {
  /**
   * Identifies the version of the retention rules (`RuleSet`) for which this cached lookup is valid. It is a
   * symbol because a reference to the `RuleSet` would keep outdated rules in memory until the topic's next
   * lookup.
   */
  readonly set: symbol;
  readonly rule: RetentionRule | undefined;
}

export interface RuledTopic {
  readonly name: string;
  /**
   * The topic's cached retention rule, which saves a lookup for each publish and each retention run. It is
   * not replicated.
   */
  ruleMatch?: RuleMatch | null;
}

interface Ranked extends RuleMatch {
  readonly rule: RetentionRule;
  readonly rank: string;
}

export class RuleSet {
  /** All retention rules, sorted by topic filter. */
  readonly all: readonly RetentionRule[];
  readonly #trie = new TopicTrie<Ranked>();
  readonly #none: RuleMatch = { set: Symbol(), rule: undefined };

  constructor(rules: Iterable<RetentionRule>) {
    this.all = [...rules].sort((a, b) => (a.filter < b.filter ? -1 : 1));
    for (const rule of this.all)
      this.#trie.add(rule.filter, { set: this.#none.set, rule, rank: specificityOf(rule.filter) });
  }

  /** Returns the rules that match a topic name, most specific first. */
  matching(name: string): RetentionRule[] {
    return this.#search(name).map(({ rule }) => rule);
  }

  of(topic: RuledTopic): RetentionRule | undefined {
    if (this.all.length === 0) return undefined;
    if (topic.ruleMatch?.set !== this.#none.set) topic.ruleMatch = this.#search(topic.name)[0] ?? this.#none;
    return topic.ruleMatch.rule;
  }

  #search(name: string): Ranked[] {
    // No filter matches the name of a topic with imported readings, so look up a name that their rule matches.
    const matched = isImportedTopic(name) ? IMPORT_RULE.filter.replace("/#", "") : name;
    return [...this.#trie.match(matched)].sort((a, b) => (a.rank < b.rank ? -1 : 1));
  }
}
