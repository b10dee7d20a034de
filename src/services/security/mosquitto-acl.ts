/**
 * Translates the rules of a mosquitto ACL file into grants, which can only allow and never deny.
 *
 * mosquitto (2.0, security_default.c) evaluates rules in this order: the user's `topic deny` lines, the
 * user's other lines, `pattern deny` lines, and the other patterns. A rule that is restricted by a deny line
 * is omitted, so that the grants do not allow more than the ACL did, and the difference is reported.
 */
import { covers, overlap } from "../../base/access/filters.js";
import { type AccessGrant, ANONYMOUS, EVERYONE, type Permission, USERS } from "../../base/access/model.js";
import { JangadaError } from "../../base/errors.js";
import { isTopicFilter } from "../../base/topic-names/topic-name.js";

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
  differs(line: number, detail: string, offers?: readonly SuggestedGrant[]): void;
}

/**
 * The maximum number of pairwise rule comparisons in an import. They block the event loop, and this many take
 * about half a second.
 */
const STEPS_MAX = 1_000_000;
const NAMED_MAX = 5;
const PLACEHOLDER = /%[uc%]/g;

const isDeny = ({ rights: permissions }: AclRule): boolean => permissions.length === 0;
const has = (filter: string, placeholder: string): boolean =>
  filter.match(PLACEHOLDER)?.includes(placeholder) === true;

function some(texts: readonly (string | number)[]): string {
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

const widest = (filter: string): string => (filter.includes("%") ? levelsOf(filter).join("/") : filter);

/**
 * Turns an ACL pattern into the topic filter of an arbitrary user, by replacing `%u` with a dummy name that
 * no real filter contains. A filter that overlaps the result overlaps the pattern for every user. For the
 * pattern `home/%u`, that is true of `home/+` but not of `home/alice`.
 */
function ofAnyUser(filter: string): string {
  return widest(filter.replace(PLACEHOLDER, (found) => (found === "%u" ? "\0" : found)));
}

/**
 * Substitutes `user` for `%u` in a pattern, as mosquitto does. Returns `null` if the pattern does not apply
 * to the user.
 */
function filledIn(rule: AclRule, user: string): AclRule | null {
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

function offersFor(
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

export class AclTranslation {
  readonly #sink: Sink;
  readonly #acl: Acl;
  /** All known user names, plus `ANONYMOUS` if mosquitto allows anonymous clients. */
  readonly #subjects: ReadonlySet<string>;
  readonly #topicDenies = new Map<string, readonly AclRule[]>();
  readonly #patternDenies: readonly AclRule[];
  readonly #withSlash: readonly string[];
  readonly #withWildcard: readonly string[];
  #steps = 0;

  constructor(acl: Acl, subjects: ReadonlySet<string>, sink: Sink) {
    this.#acl = acl;
    this.#subjects = subjects;
    this.#sink = sink;
    this.#withSlash = [...subjects].filter((name) => name.includes("/") && !/[+#]/.test(name));
    this.#withWildcard = [...subjects].filter((name) => /[+#]/.test(name));
    this.#patternDenies = acl.patterns.filter(isDeny);
    for (const [subject, rules] of acl.topics)
      if (subjects.has(subject) && rules.some(isDeny)) this.#topicDenies.set(subject, rules.filter(isDeny));
  }

  /** Translates all ACL rules. Throws `invalid_request` if that would need too many comparisons. */
  run(): void {
    for (const [subject, rules] of this.#acl.topics) {
      for (const rule of rules.filter((one) => !isDeny(one))) {
        if (this.#subjects.has(subject))
          this.#grantUnlessDenied(subject, rule, this.#topicDenies.get(subject) ?? []);
        else
          this.#sink.differs(
            rule.line,
            "left out: before the first user line it is for clients without a name, and counts only with --anonymous",
          );
      }
    }
    for (const rule of this.#acl.patterns) if (!isDeny(rule)) this.#pattern(rule);
  }

  #spend(steps: number): void {
    this.#steps += steps;
    if (this.#steps <= STEPS_MAX) return;
    throw new JangadaError(
      "invalid_request",
      "nothing was imported: the ACL file has too many deny lines and patterns to compare; replace them by the topics that are allowed",
    );
  }

  #limiting(rule: AclRule, denies: readonly AclRule[]): readonly AclRule[] {
    this.#spend(denies.length);
    if (denies.length === 0) return denies;
    const wide = widest(rule.filter);
    return denies.filter(({ filter }) => overlap(widest(filter), wide) !== null);
  }

  #grantUnlessDenied(to: string, rule: AclRule, denies: readonly AclRule[]): void {
    const limiting = this.#limiting(rule, denies);
    if (limiting.length === 0) this.#grant(to, rule);
    // Grants cannot express exceptions, so an ACL rule that overlaps a deny line is not imported. Report
    // that, unless the deny line covers the whole rule, which then allowed nothing in mosquitto either.
    else if (!limiting.some(({ filter }) => covers(filter, rule.filter))) this.#leaveOut(to, rule, limiting);
  }

  #leaveOut(to: string, rule: AclRule, denies: readonly AclRule[]): void {
    this.#sink.differs(
      rule.line,
      `left out for ${JSON.stringify(to)}, because a grant cannot make the exception of the deny in line ${some([...new Set(denies.map(({ line }) => line))])}`,
      offersFor(to, rule, denies),
    );
  }

  /**
   * Grants the permissions of a mosquitto ACL rule to the user or group `to`. For topics that start with `$`,
   * only two permissions are imported: reading `$SYS`, and writing a bridge's connection state topic. Rules
   * for `$share` are skipped, because shared subscriptions need no permission of their own.
   */
  #grant(to: string, { line, rights: permissions, filter }: AclRule): void {
    const isReserved = filter.startsWith("$");
    if (isReserved && !/^\$(SYS|share)(\/|$)/.test(filter))
      this.#sink.differs(line, "left out: no topic here begins with $, other than those of $SYS");
    for (const permission of permissions)
      if (!isReserved || (permission === "read" && filter.startsWith("$SYS/")))
        this.#sink.grant({ to, right: permission, filter });
    const states = permissions.includes("write") ? overlap(filter, "$SYS/broker/connection/+/state") : null;
    if (states !== null) this.#sink.grant({ to, right: "write", filter: states });
  }

  #pattern(rule: AclRule): void {
    const patternDenies = this.#limiting(rule, this.#patternDenies);
    // Collect the users for whom this ACL pattern must be checked individually: those with their own deny
    // lines, and those with a slash in their name. For the user `a/b`, `home/%u` has three levels instead of
    // two, so different deny lines may match it.
    const special = new Set([...this.#topicDenies.keys(), ...this.#withSlash]);
    this.#spend(special.size + this.#withWildcard.length);
    const limited = [...special].filter((subject) => {
      const own = filledIn(rule, subject);
      return own !== null && this.#limiting(own, this.#deniesOf(subject)).length > 0;
    });
    const users = limited.filter((subject) => subject !== ANONYMOUS);
    if (patternDenies.some(({ filter }) => overlap(ofAnyUser(filter), ofAnyUser(rule.filter)) !== null))
      this.#patternLimitedForAll(rule, patternDenies, users);
    else if (patternDenies.length > 0 || users.length > 0) this.#patternByName(rule);
    else {
      this.#grant(this.#subjects.has(ANONYMOUS) && limited.length === 0 ? EVERYONE : USERS, rule);
      for (const subject of limited) this.#patternFor(subject, rule);
      this.#patternForOddNames(rule);
    }
  }

  /**
   * Handles a mosquitto `pattern` line that overlaps a deny line for every user, such as `home/%u/#` with
   * `home/%u/secret` denied. Grants can only allow and cannot make exceptions, so the pattern is not
   * imported. The omission is reported once, instead of once per user.
   */
  #patternLimitedForAll(rule: AclRule, patternDenies: readonly AclRule[], users: readonly string[]): void {
    const ofUsers = users.flatMap((subject) => this.#limiting(rule, this.#deniesOf(subject)));
    if (!patternDenies.some(({ filter }) => covers(filter, rule.filter)))
      this.#leaveOut(USERS, rule, [...patternDenies, ...ofUsers]);
    // This mosquitto ACL rule overlaps a deny line, so it cannot be imported for all users at once. Try it
    // separately for anonymous clients and for users with a slash in their name. For them the overlap may not
    // exist, because the user name placeholder `%u` matches nothing or spans several topic levels.
    for (const subject of [ANONYMOUS, ...this.#withSlash])
      if (this.#subjects.has(subject)) this.#patternFor(subject, rule);
  }

  #patternByName(rule: AclRule): void {
    this.#sink.differs(
      rule.line,
      `a deny line limits this pattern for some users, so it is granted to each user by name and not to ${USERS}; a user who is added later, or is known only by a certificate, needs a grant`,
    );
    this.#spend(this.#subjects.size);
    // Skip user names that contain a wildcard, to which mosquitto applies no patterns.
    for (const subject of this.#subjects) if (!/[+#]/.test(subject)) this.#patternFor(subject, rule);
  }

  /**
   * Returns the deny lines of a mosquitto ACL file that apply to the user `subject`: that user's own
   * `topic deny` lines, and the `pattern deny` lines with the user name filled in.
   */
  #deniesOf(subject: string): readonly AclRule[] {
    this.#spend(this.#patternDenies.length);
    const ofPatterns = this.#patternDenies.flatMap((deny) => filledIn(deny, subject) ?? []);
    return [...(this.#topicDenies.get(subject) ?? []), ...ofPatterns];
  }

  #patternFor(subject: string, rule: AclRule): void {
    const own = filledIn(rule, subject);
    if (own !== null) this.#grantUnlessDenied(subject, own, this.#deniesOf(subject));
  }

  #patternForOddNames(rule: AclRule): void {
    const withSlash = this.#withSlash;
    const withWildcard = this.#withWildcard;
    if (!has(rule.filter, "%u")) {
      if (withWildcard.length === 0) return;
      const detail = `this allows more than mosquitto, which applies no pattern to a name with + or #: ${some(withWildcard)}`;
      this.#sink.differs(rule.line, detail);
    } else if (withSlash.length > 0) {
      for (const name of withSlash) this.#patternFor(name, rule);
      const detail = `%u matches nothing here for a name with /, so grants with the name written out were made for ${some(withSlash)}; such a user who is added later needs one too`;
      this.#sink.differs(rule.line, detail);
    }
  }
}
