/**
 * The rules of a mosquitto ACL file, and the helpers for translating them (mosquitto-acl-deny.ts).
 *
 * mosquitto (2.0, security_default.c) applies the first line that matches, in this order: the user's
 * `topic deny` lines, the user's other lines, `pattern deny` lines, and the other patterns. It skips patterns
 * with `%u` for anonymous clients, and all patterns if the user name or client id contains `+` or `#`.
 */
import { overlap } from "../../base/access/filters.ts";
import { type AccessGrant, ANONYMOUS, type Permission } from "../../base/access/model.ts";
import { JangadaError } from "../../base/errors.ts";
import { isTopicFilter } from "../../base/topic-names/topic-name.ts";

export interface AclRule {
  readonly line: number;
  /** The permissions that the rule grants. Empty for a `deny` rule. */
  readonly rights: readonly Permission[];
  /** The rule's topic filter in grant syntax, where `%%` is a literal percent sign. */
  readonly filter: string;
}

export interface Acl {
  /** The `topic` rules, keyed by user name, or by `ANONYMOUS` for clients without a name. */
  readonly topics: Map<string, AclRule[]>;
  readonly patterns: AclRule[];
}

/**
 * A grant that the import did not create, but suggests to the administrator in place of an omitted ACL line.
 */
export interface SuggestedGrant {
  readonly effect: string;
  readonly to: string;
  readonly rights: readonly Permission[];
  readonly filter: string;
}

/**
 * Describes a line of a mosquitto ACL file that could not be translated exactly or may not mean what it seems
 * to.
 */
export interface Difference {
  readonly line: number;
  readonly detail: string;
  readonly offers: readonly SuggestedGrant[];
}

export interface Sink {
  grant(grant: AccessGrant): void;
  deny(rule: AccessGrant): void;
  differs(line: number, detail: string, offers?: readonly SuggestedGrant[]): void;
}

/**
 * The maximum number of pairwise rule comparisons in an import. They block the event loop, and this many take
 * about half a second.
 */
const STEPS_MAX = 1_000_000;
const NAMED_MAX = 5;
/** All the topics that mosquitto has under `$SYS`. */
export const STATISTICS = "$SYS/broker/#";
const PLACEHOLDER = /%[uc%]/g;

export const isDeny = ({ rights: permissions }: AclRule): boolean => permissions.length === 0;
export const has = (filter: string, placeholder: string): boolean =>
  filter.match(PLACEHOLDER)?.includes(placeholder) === true;

export function some(texts: readonly (string | number)[]): string {
  const more = texts.length > NAMED_MAX ? ` and ${texts.length - NAMED_MAX} more` : "";
  return (
    texts
      .slice(0, NAMED_MAX)
      .map((text) => JSON.stringify(text))
      .join(", ") + more
  );
}

/** Splits a filter into levels, replacing each level that contains `%u` or `%c` with `+`. */
function levelsOf(filter: string): string[] {
  return filter.split("/").map((level) => (has(level, "%u") || has(level, "%c") ? "+" : level));
}

export const widest = (filter: string): string =>
  filter.includes("%") ? levelsOf(filter).join("/") : filter;

/**
 * Substitutes `user` for `%u` in a pattern, as mosquitto does. Returns `null` if the pattern does not apply
 * to the user.
 */
export function filledIn(rule: AclRule, user: string): AclRule | null {
  if (!has(rule.filter, "%u")) return rule;
  if (user === ANONYMOUS || /[+#]/.test(user)) return null;
  const filter = rule.filter.replace(PLACEHOLDER, (found) =>
    found === "%u" ? user.replaceAll("%", "%%") : found,
  );
  return isTopicFilter(filter) ? { ...rule, filter } : null;
}

/**
 * Suggests a narrower version of `filter` that matches no denied topic. For example, `home/+` with
 * `home/secret` denied gives `home/NAME`, with "secret" in `except`. The administrator may replace `NAME`
 * with any value that is not in `except`. Returns `null` if a deny rule cannot be avoided in this way.
 */
function avoiding(filter: string, denies: readonly AclRule[]): { filter: string; except: string[] } | null {
  const levels = filter.split("/");
  const named = new Set<number>();
  const except = new Set<string>();
  for (const deny of denies) {
    const denied = levelsOf(deny.filter);
    const tail = levels.at(-1) === "#" ? levels.length - 1 : Number.POSITIVE_INFINITY;
    const at = denied.findIndex(
      (level, nth) => !/^[+#]$/.test(level) && (nth >= tail || levels[nth] === "+"),
    );
    if (at === -1) return null;
    if (at >= tail) levels.splice(tail, 0, ...Array.from({ length: at - tail + 1 }, () => "+"));
    named.add(at);
    except.add(denied[at]?.replaceAll("%%", "%") ?? "");
  }
  return {
    filter: levels.map((level, at) => (named.has(at) ? "NAME" : level)).join("/"),
    except: [...except],
  };
}

export function offersFor(
  to: string,
  { rights: permissions, filter }: AclRule,
  denies: readonly AclRule[],
): SuggestedGrant[] {
  const narrow = avoiding(filter, denies);
  const wide = { effect: "more than mosquitto, with the denied topics", to, rights: permissions, filter };
  if (narrow === null) return [wide];
  const effect = `no more than mosquitto, for each NAME other than ${narrow.except.map((name) => JSON.stringify(name)).join(", ")}`;
  return [{ effect, to, rights: permissions, filter: narrow.filter }, wide];
}

/** Counts rule comparisons, and throws `invalid_request` once an import needs too many. */
export class Budget {
  #steps = 0;

  spend(steps: number): void {
    this.#steps += steps;
    if (this.#steps <= STEPS_MAX) return;
    throw new JangadaError(
      "invalid_request",
      "nothing was imported: the ACL file has too many deny lines and patterns to compare; replace them by the topics that are allowed",
    );
  }
}

/**
 * Grants the permissions of a mosquitto ACL rule to the user or group `to`. For topics that start with `$`,
 * only two permissions are imported: reading `$SYS/broker/`, and writing a bridge's connection state topic. A
 * grant on all of `$SYS/#` would also show the clients and sessions, which mosquitto does not. Rules for `$share`
 * are skipped, because shared subscriptions need no permission of their own.
 */
export function grantRule(sink: Sink, to: string, { line, rights: permissions, filter }: AclRule): void {
  const isReserved = filter.startsWith("$");
  if (isReserved && !/^\$(SYS|share)(\/|$)/.test(filter))
    sink.differs(line, "left out: no topic here begins with $, other than those of $SYS");
  if (!isReserved) for (const right of permissions) sink.grant({ to, right, filter });
  const statistics = isReserved && permissions.includes("read") ? overlap(filter, STATISTICS) : null;
  if (statistics !== null) sink.grant({ to, right: "read", filter: statistics });
  const states = permissions.includes("write") ? overlap(filter, "$SYS/broker/connection/+/state") : null;
  if (states !== null) sink.grant({ to, right: "write", filter: states });
}

/** Reports that a `topic` line was not imported, because it applies to anonymous clients and those are not allowed. */
export function reportAnonymousLine(sink: Sink, { line }: AclRule): void {
  sink.differs(
    line,
    "left out: before the first user line it is for clients without a name, and counts only with --anonymous",
  );
}

/** Reports that a pattern with `%u` was granted separately to the users with `/` in their `names`. */
export function reportNamesWithSlash(sink: Sink, { line }: AclRule, names: readonly string[]): void {
  sink.differs(
    line,
    `%u matches nothing here for a name with /, so grants with the name written out were made for ${some(names)}; such a user who is added later needs one too`,
  );
}
