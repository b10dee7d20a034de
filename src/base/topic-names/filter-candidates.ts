/** Narrows a sorted list of all topics down to those that can match a filter, without visiting the rest. */
import { firstIndex, firstIndexFrom } from "../../../common/search.ts";
import { stemsOf } from "./topic-name.ts";

/**
 * The matches of a filter are looked up in the index if more than `LISTED_FROM` names have its prefix, and at most
 * `LISTED_MAX` match.
 */
const LISTED_FROM = 256;
const LISTED_MAX = 2_048;

interface Named {
  readonly name: string;
}

/** An index of the topics by their levels. See `LevelIndex.matching`. */
interface Index {
  matching(filter: string, looksMax: number): readonly Named[] | null;
}

/**
 * Returns the part of `sorted`, which is ordered by name, that includes all matches of `filter`. For `a/b/+`, that is
 * at most the topics whose names start with `a/b/`.
 */
export function candidatesFor<Topic extends Named>(
  filter: string,
  sorted: readonly Topic[],
  index: Index,
): readonly Topic[] {
  const [prefix = ""] = stemsOf([filter], "");
  const start = firstIndex(sorted, ({ name }) => name >= prefix);
  const end = firstIndexFrom(sorted, start, ({ name }) => !name.startsWith(prefix));
  const isWide = end - start > LISTED_FROM && filter.includes("+");
  const matches = isWide ? index.matching(filter, LISTED_MAX) : null;
  if (matches === null) return sorted.slice(start, end);
  return [...new Set(matches.map(({ name }) => name))].sort().flatMap((name) => {
    const topic = sorted[firstIndex(sorted, (other) => other.name >= name)];
    return topic?.name === name ? topic : [];
  });
}
