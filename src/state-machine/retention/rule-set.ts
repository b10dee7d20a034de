/** Finds the rule that holds for a topic. A set never changes, so a round of retention can work on one from start to end. */
import { TopicTrie } from "../../base/topic-names/topic-trie.js";
import type { RetentionRule } from "./commands.js";

/** The outcome of a search. All topics with the same outcome share the object. */
export interface RuleMatch {
  /** Stands for the set, which an idle topic must not keep in memory. */
  readonly set: symbol;
  readonly rule: RetentionRule | undefined;
}

export interface RuledTopic {
  readonly name: string;
  /** Saves a search for each publish and each round of retention. It is no part of the state. */
  ruleMatch?: RuleMatch | null;
}

interface Ranked extends RuleMatch {
  readonly rule: RetentionRule;
  readonly rank: string;
}

export class RuleSet {
  /** In the order of their filters. */
  readonly all: readonly RetentionRule[];
  readonly #trie = new TopicTrie<Ranked>();
  readonly #none: RuleMatch = { set: Symbol(), rule: undefined };

  constructor(rules: Iterable<RetentionRule>) {
    this.all = [...rules].sort((a, b) => (a.filter < b.filter ? -1 : 1));
    for (const rule of this.all)
      this.#trie.add(rule.filter, { set: this.#none.set, rule, rank: rankOf(rule.filter) });
  }

  /** The most specific first. */
  matching(name: string): RetentionRule[] {
    return this.#search(name).map(({ rule }) => rule);
  }

  of(topic: RuledTopic): RetentionRule | undefined {
    if (this.all.length === 0) return undefined;
    if (topic.ruleMatch?.set !== this.#none.set) topic.ruleMatch = this.#search(topic.name)[0] ?? this.#none;
    return topic.ruleMatch.rule;
  }

  #search(name: string): Ranked[] {
    return [...this.#trie.match(name)].sort((a, b) => (a.rank < b.rank ? -1 : 1));
  }
}

/**
 * Sorts the more specific filter first. The first level that differs decides: a name comes before `+`, and `+` before `#`. Two
 * filters that match the same topic never have the same rank.
 */
function rankOf(filter: string): string {
  return filter
    .split("/")
    .map((level) => (level === "#" ? 2 : level === "+" ? 1 : 0))
    .join("");
}
