import { firstIndex, firstIndexFrom } from "../../../common/search.js";
import { stemsOf } from "./topic-name.js";

/**
 * Returns the topics that could match `filter`, judging only by the text before its first wildcard. For
 * `a/b/+`, those are the topics whose names start with `a/b/`. `sorted` must be ordered by name.
 */
export function prefixRange<Topic extends { readonly name: string }>(
  sorted: readonly Topic[],
  filter: string,
): readonly Topic[] {
  const [prefix = ""] = stemsOf([filter], "");
  const start = firstIndex(sorted, ({ name }) => name >= prefix);
  const end = firstIndexFrom(sorted, start, ({ name }) => !name.startsWith(prefix));
  return sorted.slice(start, end);
}
