/**
 * Pure helpers that match topic filters against the user's grants, so that the page offers only actions that
 * the node would allow.
 */
import { overlaps } from "../permissions.ts";

export const isFilter = (name: string): boolean => /[+#]/.test(name);

/**
 * Returns an example topic for the publish form that matches both `filter` and one of `grants`, or
 * `undefined` if there is none.
 */
export function topicWithin(filter: string, grants: readonly string[]): string | undefined {
  const grant = grants.find((one) => overlaps(one, filter));
  if (grant === undefined) return undefined;
  if (!isFilter(filter)) return filter;
  const ours = filter.split("/");
  const theirs = grant.split("/");
  const fixed = [ours, theirs].find((levels) => levels.at(-1) !== "#");
  const longest = fixed ?? (ours.length >= theirs.length ? ours : theirs);
  return longest
    .map((_, at) => [ours[at], theirs[at]].find((level) => level !== undefined && !isFilter(level)) ?? "test")
    .join("/");
}
