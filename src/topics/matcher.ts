/** A test for many names against one filter set. */
import { TopicTrie } from "../topic-names/topic-trie.js";
import type { FilterSet } from "./filter-set.js";

/** From this many filters on, a trie is faster than testing each. */
const FILTERS_FOR_A_TREE = 16;

/** Equivalent to `filters.matches`, but fast for many filters and many names. */
export function matcherOf(filters: FilterSet): (name: string) => boolean {
  if (filters.filters.length < FILTERS_FOR_A_TREE) return (name) => filters.matches(name);
  const tree = new TopicTrie<true>();
  for (const { filter } of filters.filters) tree.add(filter, true);
  return (name) => tree.match(name).size > 0;
}
