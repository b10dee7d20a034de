import { firstIndex, firstIndexFrom } from "../../../common/search.js";
import { stemsOf } from "./topic-name.js";

/**
 * Returns the topics whose names start with the part of `filter` before its first wildcard. `sorted` must be
 * ordered by name.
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
