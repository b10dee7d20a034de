/**
 * Translates the rules of a mosquitto ACL file into grants and deny rules.
 *
 * A `topic deny` line wins over everything, as a deny rule does. A `pattern deny` line wins only over other
 * patterns, so it becomes a rule for `@users` only if that takes nothing from any user's `topic` lines.
 * Otherwise the patterns that it restricts are translated for each user by name. The result never allows more
 * than the ACL did, and where it allows less, that is reported.
 */
import { covers, overlap } from "../../base/access/filters.ts";
import {
  type AccessGrant,
  ADMINS,
  ANONYMOUS,
  EVERYONE,
  type Permission,
  USERS,
} from "../../base/access/model.ts";
import type { AccessRules } from "../../base/access/rules.ts";
import { JangadaError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import {
  type Acl,
  type AclRule,
  Budget,
  filledIn,
  grantRule,
  has,
  isDeny,
  offersFor,
  reportAnonymousLine,
  reportNamesWithSlash,
  type Sink,
  some,
  widest,
} from "./mosquitto-acl.ts";
import { areApart, deniedTo, narrowed, restrictedParts, upTo } from "./mosquitto-acl-filters.ts";

/** What the cluster already has that affects imported deny rules. */
export interface DenyTarget {
  /** The names of the administrators, to whom no deny rule applies. */
  readonly admins: ReadonlySet<string>;
  readonly denials: readonly AccessGrant[];
  /** The grants of `@users` and `@everyone`. */
  readonly sharedGrants: readonly AccessGrant[];
}

export function denyTargetOf(access: Pick<AccessRules, "users" | "denials" | "grantsTo">): DenyTarget {
  const admins = [...access.users()].flatMap(({ name, groups }) => (groups.includes(ADMINS) ? name : []));
  const sharedGrants = [...access.grantsTo(USERS), ...access.grantsTo(EVERYONE)];
  return { admins: new Set(admins), denials: [...access.denials()], sharedGrants };
}

/** A deny rule that enforces the ACL line `line`, and has no user or group yet. */
interface Denial {
  readonly line: number;
  readonly right: Permission;
  readonly filter: string;
}

/** A user's own `topic` lines. */
interface OwnLines {
  readonly allows: readonly AclRule[];
  readonly denies: readonly AclRule[];
}

const NO_LINES: OwnLines = { allows: [], denies: [] };
/** The cost of a comparison that allocates nothing, such as `covers`, relative to that of `overlap`. */
const QUICK_STEP = 1 / 16;

const hasWildcard = (name: string): boolean => /[+#]/.test(name);
const keyOf = ({ right, filter }: Omit<AccessGrant, "to">): string => `${right} ${filter}`;
const linesOf = (rules: readonly { line: number }[]): string =>
  some([...new Set(rules.map(({ line }) => line))]);

export class DenyTranslation {
  /** All known user names, plus `ANONYMOUS` if mosquitto allows anonymous clients. */
  readonly #subjects: ReadonlySet<string>;
  readonly #target: DenyTarget;
  readonly #sink: Sink;
  readonly #budget = new Budget();
  readonly #users: readonly string[];
  readonly #withSlash: readonly string[];
  readonly #withWildcard: readonly string[];
  readonly #own = new Map<string, OwnLines>();
  readonly #allows: readonly AclRule[];
  readonly #denies: readonly AclRule[];
  /** The results of `#obstacleTo`, keyed by `keyOf`. */
  readonly #obstacles = new Map<string, string | undefined>();
  /** The deny rules that this import makes for each user or group, as results of `keyOf`. */
  readonly #made = new Map<string, Set<string>>();
  /** The patterns that this import grants to all users. */
  readonly #sharedPatterns: AclRule[] = [];
  /** The numbers of the lines that became deny rules with `%c`. */
  readonly #withClientId = new Set<number>();

  constructor(acl: Acl, subjects: ReadonlySet<string>, target: DenyTarget, sink: Sink) {
    this.#subjects = subjects;
    this.#target = target;
    this.#sink = sink;
    this.#users = [...subjects].filter((name) => name !== ANONYMOUS);
    this.#withSlash = this.#users.filter((name) => name.includes("/") && !hasWildcard(name));
    this.#withWildcard = this.#users.filter(hasWildcard);
    for (const [subject, rules] of acl.topics)
      this.#own.set(subject, { allows: rules.filter((one) => !isDeny(one)), denies: rules.filter(isDeny) });
    this.#allows = acl.patterns.filter((one) => !isDeny(one));
    this.#denies = acl.patterns.filter(isDeny);
  }

  /** Translates all ACL rules. Throws `invalid_request` if that would need too many comparisons. */
  run(): void {
    for (const [subject, own] of this.#own) {
      if (this.#subjects.has(subject)) this.#topics(subject, own);
      else for (const rule of own.allows) reportAnonymousLine(this.#sink, rule);
    }
    const idle = new Set(this.#denies);
    for (const rule of this.#allows) {
      this.#budget.spend(this.#denies.length);
      const denies = this.#denies.filter(({ filter }) => restrictedParts(filter, rule.filter).length > 0);
      for (const deny of denies) idle.delete(deny);
      this.#pattern(rule, denies);
    }
    for (const { line } of idle)
      this.#sink.differs(
        line,
        "no deny rule was made: as in mosquitto, this line restricts only other patterns, and none allows these topics; to deny them in spite of topic lines, use jangada deny",
      );
    this.#reportClientIds();
    this.#reportEarlierDenials();
    this.#reportEarlierGrants();
  }

  #topics(subject: string, { allows, denies }: OwnLines): void {
    this.#budget.spend(allows.length * denies.length * QUICK_STEP);
    for (const rule of allows)
      if (!denies.some(({ filter }) => covers(filter, rule.filter))) grantRule(this.#sink, subject, rule);
    for (const { line, filter } of denies) {
      this.#deny(subject, { line, right: "read", filter });
      this.#deny(subject, { line, right: "write", filter });
    }
    if (denies[0] !== undefined && this.#target.admins.has(subject))
      this.#sink.differs(
        denies[0].line,
        `this allows more than mosquitto, because ${JSON.stringify(subject)} is an administrator here, to whom no deny rule applies; take the user out of @admins with jangada user leave`,
      );
  }

  #deny(to: string, { line, right, filter }: Denial): void {
    // No grant is imported for the other topics that start with `$`.
    if (filter.startsWith("$") && !filter.startsWith("$SYS/")) return;
    this.#sink.deny({ to, right, filter });
    const made = (this.#made.get(to) ?? new Set<string>()).add(keyOf({ right, filter }));
    this.#made.set(to, made);
    if (made.size > limits.denialsPerSubjectMax)
      throw new JangadaError(
        "invalid_request",
        `nothing was imported: ACL file, line ${line}: ${JSON.stringify(to)} needs more than ${limits.denialsPerSubjectMax} deny rules, counting read and write separately; combine its deny lines with + or #`,
      );
    if (has(filter, "%c")) this.#withClientId.add(line);
  }

  /** Translates a pattern that allows topics. `denies` are the `pattern deny` lines that can restrict it. */
  #pattern(rule: AclRule, denies: readonly AclRule[]): void {
    const withSlash = has(rule.filter, "%u") ? this.#withSlash : [];
    const isAnonymous = this.#subjects.has(ANONYMOUS);
    const covering = denies.find(({ filter }) => covers(filter, rule.filter));
    if (covering !== undefined) {
      this.#sink.differs(
        rule.line,
        `not granted to ${USERS}: as in mosquitto, the deny in line ${covering.line} wins over all of this pattern; remove that line if you meant the pattern to count`,
      );
      // For a name with `/`, the pattern has more levels, and the deny line may not cover it.
      for (const name of withSlash) this.#patternFor(name, rule);
      return;
    }
    const shared = this.#sharedDenials(rule, denies);
    if (typeof shared === "string") {
      this.#sink.differs(
        rule.line,
        `granted to each user by name and not to ${USERS}, because ${shared}; run the import again after you add a user, and give a user line to each one who is known only by a certificate`,
      );
      for (const subject of this.#subjects) this.#patternFor(subject, rule, denies);
      return;
    }
    const isForAll = isAnonymous && denies.length === 0;
    grantRule(this.#sink, isForAll ? EVERYONE : USERS, rule);
    this.#sharedPatterns.push(rule);
    for (const [to, denial] of shared) this.#deny(to, denial);
    if (isAnonymous && !isForAll) this.#patternFor(ANONYMOUS, rule);
    for (const name of withSlash) this.#patternFor(name, rule);
    if (withSlash.length > 0) reportNamesWithSlash(this.#sink, rule, withSlash);
  }

  /**
   * Returns the deny rules that a pattern needs if it is granted to `@users`, each with its user or group.
   * If they would take something from a user, returns the reason instead.
   */
  #sharedDenials(rule: AclRule, denies: readonly AclRule[]): (readonly [string, Denial])[] | string {
    const shared: (readonly [string, Denial])[] = [];
    for (const right of rule.rights) {
      for (const { line, filter: whole } of denies) {
        const filter = this.#obstacleTo(right, whole) === undefined ? whole : narrowed(whole, rule.filter);
        const obstacle = this.#obstacleTo(right, filter);
        if (obstacle !== undefined) return `a deny rule for line ${line} would also restrict ${obstacle}`;
        shared.push([USERS, { line, right, filter }]);
      }
      if (has(rule.filter, "%u")) continue;
      // mosquitto applies no pattern to a name with a wildcard, so such a user is denied the whole pattern.
      const filter = widest(rule.filter);
      for (const name of this.#withWildcard) {
        if (this.#isDecidedByOwnLine(name, right, filter)) continue;
        if (this.#ownLineIn(name, right, filter) !== undefined)
          return `mosquitto applies no pattern to ${JSON.stringify(name)}, whose name has + or #`;
        shared.push([name, { line: rule.line, right, filter }]);
      }
    }
    return shared;
  }

  /**
   * Describes a permission that a deny rule for `@users` would take away, although mosquitto gives it.
   * Returns `undefined` if there is none.
   */
  #obstacleTo(right: Permission, filter: string): string | undefined {
    const key = keyOf({ right, filter });
    if (!this.#obstacles.has(key)) this.#obstacles.set(key, this.#findObstacle(right, filter));
    return this.#obstacles.get(key);
  }

  #findObstacle(right: Permission, filter: string): string | undefined {
    const hasName = has(filter, "%u");
    this.#budget.spend(this.#users.length * QUICK_STEP);
    for (const name of this.#users) {
      if (this.#target.admins.has(name)) continue;
      // If the name cannot be filled in, the rule denies more than its line, and can restrict patterns too.
      const patterns = hasName && name.includes("/") && !hasWildcard(name) ? this.#allows : [];
      if (patterns.length === 0 && !this.#own.has(name)) continue;
      if (hasName) this.#budget.spend(1);
      const denied = widest(hasName ? deniedTo(name, filter) : filter);
      const taken =
        this.#ownLineIn(name, right, denied) ??
        this.#lineIn(
          name,
          patterns.flatMap((one) => filledIn(one, name) ?? []),
          right,
          denied,
        );
      if (taken !== undefined) return `what line ${taken.line} allows ${JSON.stringify(name)}`;
    }
    return undefined;
  }

  /** Translates a pattern for one user, or for `ANONYMOUS`. */
  #patternFor(subject: string, pattern: AclRule, patternDenies = this.#denies): void {
    this.#budget.spend(1);
    const rule = hasWildcard(subject) ? null : filledIn(pattern, subject);
    if (rule === null) return;
    // For a name with `/`, the pattern has more levels, so other deny lines may restrict it.
    const candidates = subject.includes("/") ? this.#denies : patternDenies;
    this.#budget.spend(candidates.length);
    const denies = candidates.flatMap((deny) => filledIn(deny, subject) ?? []);
    if (denies.some(({ filter }) => covers(filter, rule.filter))) return;
    const restricting = denies
      .map((deny) => ({ deny, parts: restrictedParts(deny.filter, rule.filter) }))
      .filter(({ parts }) => parts.length > 0);
    const lost: Permission[] = [];
    const overriding: AclRule[] = [];
    for (const right of rule.rights) {
      const denials = restricting
        .filter(({ parts }) => !parts.every((part) => this.#isDecidedByOwnLine(subject, right, part)))
        .map(({ deny }) => ({ line: deny.line, right, filter: narrowed(deny.filter, rule.filter) }));
      const lines = denials.flatMap(({ filter }) => this.#ownLineIn(subject, right, widest(filter)) ?? []);
      if (lines.length > 0) {
        lost.push(right);
        overriding.push(...lines);
        continue;
      }
      for (const denial of denials) this.#deny(subject, denial);
    }
    const rights = rule.rights.filter((right) => !lost.includes(right));
    if (rights.length > 0) grantRule(this.#sink, subject, { ...rule, rights });
    if (lost.length === 0) return;
    const limiting = restricting.map(({ deny }) => deny);
    this.#sink.differs(
      rule.line,
      `left out for ${JSON.stringify(subject)}, because line ${linesOf(overriding)} makes an exception to the deny in line ${linesOf(limiting)}, and a deny rule can have none`,
      offersFor(subject, { ...rule, rights: lost }, limiting),
    );
  }

  /** Returns whether one of the user's `topic` lines allows or denies all of `filter`, so that no pattern counts. */
  #isDecidedByOwnLine(subject: string, right: Permission, filter: string): boolean {
    const { allows, denies } = this.#own.get(subject) ?? NO_LINES;
    this.#budget.spend((allows.length + denies.length) * QUICK_STEP);
    return (
      allows.some((rule) => rule.rights.includes(right) && covers(rule.filter, filter)) ||
      denies.some((rule) => covers(rule.filter, filter))
    );
  }

  /** Returns a `topic` line of the user that allows some topic of `filter`. */
  #ownLineIn(subject: string, right: Permission, filter: string): AclRule | undefined {
    return this.#lineIn(subject, (this.#own.get(subject) ?? NO_LINES).allows, right, filter);
  }

  /** Returns one of `rules` that allows some topic of `filter`, which no `topic deny` line of the user denies. */
  #lineIn(
    subject: string,
    rules: readonly AclRule[],
    right: Permission,
    filter: string,
  ): AclRule | undefined {
    const { denies } = this.#own.get(subject) ?? NO_LINES;
    this.#budget.spend((1 + rules.length) * QUICK_STEP);
    return rules.find((rule) => {
      if (!rule.rights.includes(right) || areApart(rule.filter, filter)) return false;
      this.#budget.spend(1 + denies.length * QUICK_STEP);
      const both = overlap(widest(rule.filter), filter);
      return both !== null && !denies.some((deny) => covers(deny.filter, both));
    });
  }

  /** Reports the patterns with `%c`, which mosquitto also fills in with a client id that contains `/`. */
  #reportClientIds(): void {
    // A deny line such as `home/#` cancels a pattern for every client id, so no client loses anything.
    const subtrees = this.#denies.filter(({ filter }) => /^[^+%]*#$/.test(filter));
    for (const { line, filter } of this.#allows)
      if (has(filter, "%c") && !subtrees.some((deny) => covers(deny.filter, filter)))
        this.#sink.differs(
          line,
          "%c matches nothing here for a client id with /; give such a client another id, or a grant with its id written out",
        );
    for (const { line, filter } of this.#denies.filter((one) => this.#withClientId.has(one.line)))
      this.#sink.differs(
        line,
        `over HTTP, and for a client id with /, + or #, %c cannot be filled in, so all of ${JSON.stringify(upTo(filter, "%c"))} is denied; give such a client another id, or write the ids out in this line`,
      );
  }

  /** Reports the lines that lose topics to a deny rule which the cluster already has, such as from an earlier import. */
  #reportEarlierDenials(): void {
    const ofGroup = new Map([
      [EVERYONE, [...this.#subjects]],
      [USERS, this.#users],
    ]);
    for (const { to, right, filter } of this.#target.denials) {
      if (this.#made.get(to)?.has(keyOf({ right, filter }))) continue;
      const taken = this.#firstRestricted(
        ofGroup.get(to) ?? (this.#subjects.has(to) ? [to] : []),
        right,
        filter,
      );
      if (taken !== undefined)
        this.#sink.differs(
          taken.line,
          `the cluster has a deny rule for ${JSON.stringify(to)} on ${right} ${JSON.stringify(filter)}, which is not from this file and wins over this line; jangada deny rm removes it`,
        );
    }
  }

  /** Reports the `pattern deny` lines that do not restrict a grant which the cluster already gives to all users. */
  #reportEarlierGrants(): void {
    for (const { line, filter: denied } of this.#denies) {
      this.#budget.spend(this.#target.sharedGrants.length);
      const grant = this.#target.sharedGrants.find(
        ({ right, filter }) =>
          right !== "publisher" &&
          overlap(widest(filter), widest(denied)) !== null &&
          !this.#made.get(USERS)?.has(keyOf({ right, filter: denied })) &&
          !this.#sharedPatterns.some((one) => one.filter === filter && one.rights.includes(right)),
      );
      if (grant !== undefined)
        this.#sink.differs(
          line,
          `this allows more than mosquitto, because the cluster already has a grant to ${grant.to} on ${grant.right} ${JSON.stringify(grant.filter)}, and this line made no deny rule for that group; jangada revoke removes the grant`,
        );
    }
  }

  #firstRestricted(subjects: readonly string[], right: Permission, filter: string): AclRule | undefined {
    for (const subject of subjects) {
      if (this.#target.admins.has(subject)) continue;
      const taken = this.#ownLineIn(subject, right, widest(deniedTo(subject, filter)));
      if (taken !== undefined) return taken;
    }
    // A rule takes nothing from the patterns if a `pattern deny` line denies the same topics.
    const lines =
      subjects.length === 1
        ? this.#denies.flatMap((one) => filledIn(one, subjects[0] ?? "") ?? [])
        : this.#denies;
    if (subjects.length === 0 || lines.some((one) => covers(one.filter, filter))) return undefined;
    return this.#allows.find(
      (one) => one.rights.includes(right) && overlap(widest(one.filter), widest(filter)),
    );
  }
}
