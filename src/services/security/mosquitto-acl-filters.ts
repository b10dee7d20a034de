/** Compares the filters of mosquitto's deny lines and patterns, which may contain `%u` and `%c`. */
import { expand, overlap } from "../../base/access/filters.ts";
import { ANONYMOUS } from "../../base/access/model.ts";
import { filledIn, has, widest } from "./mosquitto-acl.ts";

/** A client id that can be filled in for `%c`. */
const PLAIN_ID = "id";

/**
 * Returns whether two filters differ in a level without wildcards or placeholders, so that they cannot
 * overlap. It allocates nothing, because it may run for every `topic` line of 10,000 users.
 */
export function areApart(a: string, b: string): boolean {
  for (let i = 0, j = 0; i < a.length && j < b.length; i += 1, j += 1) {
    const one = a[i];
    const other = b[j];
    if (one === "#" || other === "#") break;
    if (one === "+" || other === "+" || one === "%" || other === "%") {
      i = a.indexOf("/", i);
      j = b.indexOf("/", j);
      if (i === -1 || j === -1) break;
    } else if (one !== other) return true;
  }
  return false;
}

/** Returns what a deny rule denies if `placeholder` cannot be filled in: everything from that level on. */
export function upTo(filter: string, placeholder: string): string {
  const levels = filter.split("/");
  const first = levels.findIndex((level) => has(level, placeholder));
  return first === -1 ? filter : [...levels.slice(0, first), "#"].join("/");
}

/** Returns what a deny rule with `filter` denies to a user, or to `ANONYMOUS`. It leaves `%c` as it is. */
export function deniedTo(subject: string, filter: string): string {
  if (!has(filter, "%u")) return filter;
  const isFillable = subject !== ANONYMOUS && expand(filter, subject, PLAIN_ID) !== null;
  return (isFillable && filledIn({ line: 0, rights: [], filter }, subject)?.filter) || upTo(filter, "%u");
}

/**
 * Returns filters that together match every topic in which a `pattern deny` line can restrict the pattern
 * `allow`, whatever the user name and client id.
 */
export function restrictedParts(deny: string, allow: string): string[] {
  const forms = [widest(deny)];
  for (const placeholder of ["%u", "%c"]) {
    // mosquitto also fills in a name with `/`, which adds levels to the deny line. That matters only if
    // `allow` lacks the placeholder, because a grant that has it is skipped for such a name.
    if (!has(deny, placeholder) || has(allow, placeholder)) continue;
    const levels = deny.split("/").filter((level) => level !== "#");
    const first = levels.findIndex((level) => has(level, placeholder));
    forms.push(widest([...levels.map((level, at) => (at < first ? level : "+")), "+", "#"].join("/")));
  }
  return forms.flatMap((form) => overlap(form, widest(allow)) ?? []);
}

/**
 * Fills the wildcards of `deny` with the levels of `allow`, so that it denies as little as possible outside
 * that pattern. For example, `+/key` and `home/#` give `home/key`.
 */
export function narrowed(deny: string, allow: string): string {
  const denied = deny.split("/");
  // `%c` is not copied, because the deny rule would then grow for a client that has no id.
  const allowed = allow.split("/").map((level) => (has(level, "%c") ? "+" : level));
  // The levels after a placeholder may be shifted by a name with `/`, unless `allow` has that placeholder too.
  const shifted = denied.findIndex((level) =>
    ["%u", "%c"].some((one) => has(level, one) && !has(allow, one)),
  );
  const levels: string[] = [];
  for (const [at, level] of denied.entries()) {
    if (at === shifted || allowed[at] === "#") return [...levels, ...denied.slice(at)].join("/");
    if (level === "#") return [...levels, ...allowed.slice(at)].join("/");
    levels.push(level === "+" ? (allowed[at] ?? level) : level);
  }
  return levels.join("/");
}
