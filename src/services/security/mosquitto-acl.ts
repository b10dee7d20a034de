/**
 * The rules of a mosquitto ACL file as grants, which only add up. mosquitto (2.0, security_default.c) asks in this order:
 * the user's `topic deny` lines, the user's other lines, `pattern deny` lines, the other patterns. A rule that a deny line
 * limits is left out, so that the grants never allow more, and the difference is told.
 */
import { covers, overlap } from "../../base/access/filters.js";
import { type AccessGrant, ANONYMOUS, EVERYONE, type Right, USERS } from "../../base/access/model.js";
import { JangadaError } from "../../base/errors.js";
import { isTopicFilter } from "../../base/topic-names/topic-name.js";

export interface AclRule {
  readonly line: number;
  /** None for `deny`. */
  readonly rights: readonly Right[];
  /** As in a grant: `%%` is a percent sign. */
  readonly filter: string;
}

export interface Acl {
  /** By user, or `ANONYMOUS`. */
  readonly topics: Map<string, AclRule[]>;
  readonly patterns: AclRule[];
}

/** A grant that the import did not make, and that an administrator may want in place of a line. */
export interface Offer {
  readonly effect: string;
  readonly to: string;
  readonly rights: readonly Right[];
  readonly filter: string;
}

/** A line of the ACL file that does not work here as it is written. */
export interface Difference {
  readonly line: number;
  readonly detail: string;
  readonly offers: readonly Offer[];
}

export interface Sink {
  grant(grant: AccessGrant): void;
  differs(line: number, detail: string, offers?: readonly Offer[]): void;
}

/** Rules are compared in pairs, in one turn of the event loop: about half a second. */
const STEPS_MAX = 1_000_000;
const NAMED_MAX = 5;
const PLACEHOLDER = /%[uc%]/g;

const isDeny = ({ rights }: AclRule): boolean => rights.length === 0;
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

/** The levels of a filter, with `+` for each that depends on the client. */
function levelsOf(filter: string): string[] {
  return filter.split("/").map((level) => (has(level, "%u") || has(level, "%c") ? "+" : level));
}

const widest = (filter: string): string => (filter.includes("%") ? levelsOf(filter).join("/") : filter);

/** With `%u` as a name that no other level has: what meets this filter meets it for every user. */
function ofAnyUser(filter: string): string {
  return widest(filter.replace(PLACEHOLDER, (found) => (found === "%u" ? "\0" : found)));
}

/** A pattern as mosquitto fills it in for a user; `null` where it does not apply. */
function filledIn(rule: AclRule, user: string): AclRule | null {
  if (!has(rule.filter, "%u")) return rule;
  if (user === ANONYMOUS || /[+#]/.test(user)) return null;
  const filter = rule.filter.replace(PLACEHOLDER, (found) =>
    found === "%u" ? user.replaceAll("%", "%%") : found,
  );
  return isTopicFilter(filter) ? { ...rule, filter } : null;
}

/** The filter with `NAME` at a level by which it avoids each deny line; `null` if one has no such level. */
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

function offersFor(to: string, { rights, filter }: AclRule, denies: readonly AclRule[]): Offer[] {
  const narrow = avoiding(filter, denies);
  const wide = { effect: "more than mosquitto, with the denied topics", to, rights, filter };
  if (narrow === null) return [wide];
  const effect = `no more than mosquitto, for each NAME other than ${narrow.except.map((name) => JSON.stringify(name)).join(", ")}`;
  return [{ effect, to, rights, filter: narrow.filter }, wide];
}

export class AclTranslation {
  readonly #sink: Sink;
  readonly #acl: Acl;
  /** Every user whose name is known, and `ANONYMOUS` if mosquitto lets such clients in. */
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

  /** Throws `invalid_request` for a file that takes too long. */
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
    // mosquitto allowed nothing by a rule that a deny line covers.
    else if (!limiting.some(({ filter }) => covers(filter, rule.filter))) this.#leaveOut(to, rule, limiting);
  }

  #leaveOut(to: string, rule: AclRule, denies: readonly AclRule[]): void {
    this.#sink.differs(
      rule.line,
      `left out for ${JSON.stringify(to)}, because a grant cannot make the exception of the deny in line ${some([...new Set(denies.map(({ line }) => line))])}`,
      offersFor(to, rule, denies),
    );
  }

  /** Under `$` clients can only read `$SYS`, and write the state of a bridge. Lines for `$share` need no grant. */
  #grant(to: string, { line, rights, filter }: AclRule): void {
    const isReserved = filter.startsWith("$");
    if (isReserved && !/^\$(SYS|share)(\/|$)/.test(filter))
      this.#sink.differs(line, "left out: no topic here begins with $, other than those of $SYS");
    for (const right of rights)
      if (!isReserved || (right === "read" && filter.startsWith("$SYS/")))
        this.#sink.grant({ to, right, filter });
    const states = rights.includes("write") ? overlap(filter, "$SYS/broker/connection/+/state") : null;
    if (states !== null) this.#sink.grant({ to, right: "write", filter: states });
  }

  #pattern(rule: AclRule): void {
    const patternDenies = this.#limiting(rule, this.#patternDenies);
    // A name with / makes a deny line longer, so that it may meet other patterns.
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

  /** One difference for the group, rather than the same one for each user. */
  #patternLimitedForAll(rule: AclRule, patternDenies: readonly AclRule[], users: readonly string[]): void {
    const ofUsers = users.flatMap((subject) => this.#limiting(rule, this.#deniesOf(subject)));
    if (!patternDenies.some(({ filter }) => covers(filter, rule.filter)))
      this.#leaveOut(USERS, rule, [...patternDenies, ...ofUsers]);
    // A deny line may miss clients without a name, and names with /.
    for (const subject of [ANONYMOUS, ...this.#withSlash])
      if (this.#subjects.has(subject)) this.#patternFor(subject, rule);
  }

  #patternByName(rule: AclRule): void {
    this.#sink.differs(
      rule.line,
      `a deny line limits this pattern for some users, so it is granted to each user by name and not to ${USERS}; a user who is added later, or is known only by a certificate, needs a grant`,
    );
    this.#spend(this.#subjects.size);
    // mosquitto applies no pattern to a name with a wildcard.
    for (const subject of this.#subjects) if (!/[+#]/.test(subject)) this.#patternFor(subject, rule);
  }

  /** The deny lines that mosquitto asks before a pattern. */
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
