/** What a login may do with a topic or filter, so that the page offers nothing that the node would refuse. Pure. */
import { overlaps } from "../rights.js";

export const isFilter = (name: string): boolean => /[+#]/.test(name);

/** A topic that matches both the filter and a grant, for the form; `undefined` if there is none. */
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
