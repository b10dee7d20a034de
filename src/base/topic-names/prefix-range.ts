import { firstIndex, firstIndexFrom } from "../../../common/search.js";
import { stemsOf } from "./topic-name.js";

/** Returns the topics of a list in name order that begin as the filter does before its first wildcard. */
export function prefixRange<Topic extends { readonly name: string }>(
  sorted: readonly Topic[],
  filter: string,
): readonly Topic[] {
  const [prefix = ""] = stemsOf([filter], "");
  const start = firstIndex(sorted, ({ name }) => name >= prefix);
  const end = firstIndexFrom(sorted, start, ({ name }) => !name.startsWith(prefix));
  return sorted.slice(start, end);
}
