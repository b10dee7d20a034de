/**
 * Returns a sort key that puts more specific filters first. The first level that differs decides: a literal
 * name comes before `+`, and `+` before `#`. Two filters that match the same topic never have the same key.
 */
export function specificityOf(filter: string): string {
  return filter
    .split("/")
    .map((level) => (level === "#" ? 2 : level === "+" ? 1 : 0))
    .join("");
}
