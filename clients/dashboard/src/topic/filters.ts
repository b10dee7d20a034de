/** What a login may do with a topic or filter, so that the page offers nothing that the node would refuse. Pure. */

export const isFilter = (name: string): boolean => /[+#]/.test(name);

/** Whether some topic matches both. A wildcard at the start does not match a name with `$` (MQTT 5.0, 4.7.2). */
export function overlaps(one: string, other: string): boolean {
  if (one.startsWith("$") !== other.startsWith("$")) return false;
  const [ours, theirs] = [one.split("/"), other.split("/")];
  for (let at = 0; at < Math.max(ours.length, theirs.length); at += 1) {
    const [our, their] = [ours[at], theirs[at]];
    if (our === "#" || their === "#") return true;
    if (our === undefined || their === undefined) return false;
    if (our !== their && our !== "+" && their !== "+") return false;
  }
  return true;
}

/** A topic that matches both the filter and a grant, for the form; `undefined` if there is none. */
export function topicWithin(filter: string, grants: readonly string[]): string | undefined {
  const grant = grants.find((one) => overlaps(one, filter));
  if (grant === undefined) return undefined;
  if (!isFilter(filter)) return filter;
  const [ours, theirs] = [filter.split("/"), grant.split("/")];
  const fixed = [ours, theirs].find((levels) => levels.at(-1) !== "#");
  const longest = fixed ?? (ours.length >= theirs.length ? ours : theirs);
  return longest
    .map((_, at) => [ours[at], theirs[at]].find((level) => level !== undefined && !isFilter(level)) ?? "test")
    .join("/");
}
