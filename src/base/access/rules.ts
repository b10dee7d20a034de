/** Users, grants, limits and issuers, and the decisions that follow from them. Only the state machine changes them. */
import { isImpliedGroup } from "./check.js";
import { expand } from "./filters.js";
import { Logouts } from "./logouts.js";
import {
  type AccessChange,
  type AccessGrant,
  ADMINS,
  ANONYMOUS,
  adminGroupOf,
  EVERYONE,
  type Issuer,
  LIMIT_NAMES,
  type Login,
  NO_LIMITS,
  type Right,
  USERS,
  type User,
  type UserLimits,
} from "./model.js";
import { ALL_RIGHTS, NO_RIGHTS, Rights } from "./rights.js";

/** Logins that were checked before this revision of the rules count no longer. */
type Revised<Value> = Value & { readonly revision: number };

/** Compiled rights that are remembered; forgotten all at once when there are too many. */
const COMPILED_MAX = 32_768;
/** Of their keys together, because a login may bring kilobytes of groups and grants. */
const COMPILED_LENGTH_MAX = 4 * 1024 * 1024;

export class AccessRules {
  /** There is or was a user, an issuer or a login service: every node asks for a login. */
  isClosed = false;
  /** A node has or had a login service. */
  usesLoginService = false;
  /** Grows with each command that changes the rules. */
  revision = 0;
  /** Signs cookies; "" before the first `set-key`. */
  key = "";
  readonly logouts = new Logouts();
  readonly #users = new Map<string, Revised<User>>();
  readonly #issuers = new Map<string, Revised<Issuer>>();
  /** By issuer, for those that have one. */
  readonly #adminGroups = new Map<string, string>();
  /** By user or group, then by right and filter. */
  readonly #grants = new Map<string, Map<string, AccessGrant>>();
  readonly #limits = new Map<string, UserLimits>();
  #grantCount = 0;
  readonly #compiled = new Map<string, Rights>();
  #compiledLength = 0;
  /** The users that the latest revision is about; `null` for all. */
  #touched: ReadonlySet<string | null> | null = null;

  /** Users, grants, limits, issuers and logouts together. */
  get size(): number {
    return this.#users.size + this.#grantCount + this.#limits.size + this.#issuers.size + this.logouts.size;
  }

  /** Whether more than one user may have rights. Tokens and certificates bring users without a record, but those need a grant or an admin group. */
  get hasSeveralUsers(): boolean {
    if (!this.isClosed) return false;
    if (this.usesLoginService || this.#users.size > 1 || this.#grants.size > 1) return true;
    if (this.#adminGroups.size > 0) return true;
    const [grantee] = this.#grants.keys();
    return grantee !== undefined && !this.#users.has(grantee);
  }

  user(name: string): Revised<User> | undefined {
    return this.#users.get(name);
  }

  /** In no particular order, like the other lists. */
  users(): Iterable<User> {
    return this.#users.values();
  }

  issuer(name: string): Revised<Issuer> | undefined {
    return this.#issuers.get(name);
  }

  issuers(): Iterable<Issuer> {
    return this.#issuers.values();
  }

  /** By issuer, the group whose tokens are administrators. */
  get adminGroups(): ReadonlyMap<string, string> {
    return this.#adminGroups;
  }

  *grants(): Iterable<AccessGrant> {
    for (const grants of this.#grants.values()) yield* grants.values();
  }

  grantsTo(subject: string): readonly AccessGrant[] {
    return [...(this.#grants.get(subject)?.values() ?? [])];
  }

  limits(): Iterable<readonly [subject: string, limits: UserLimits]> {
    return this.#limits;
  }

  limitsTo(subject: string): UserLimits {
    return this.#limits.get(subject) ?? NO_LIMITS;
  }

  /** Every user and group that the rules name. */
  subjects(): ReadonlySet<string> {
    return new Set([...this.#users.keys(), ...this.#grants.keys(), ...this.#limits.keys()]);
  }

  /** The user and the groups whose grants a login has; none for a user that is blocked or gone. */
  subjectsOf({ by, user: name, groups, issuer }: Login): readonly string[] {
    if (by === "local" || (by === "open" && !this.isClosed)) return [ADMINS];
    if (by === "open" || by === "none") return [EVERYONE, ANONYMOUS];
    const { password = "", blocked = false, groups: joined = [] } = this.#users.get(name) ?? {};
    // A name with a password is proved by that password alone.
    if (blocked || (by === "password") !== (password !== "")) return [];
    if (by === "password") return [name, EVERYONE, USERS, ...joined];
    if (name === "" || name.startsWith("@") || !this.#trusts(by, issuer)) return [];
    const conferred = [...new Set([...joined, ...groups])].filter(
      (group) => group.startsWith("@") && group !== ADMINS && !isImpliedGroup(group),
    );
    // Only the token's own groups count: any issuer may name a user who has joined the group here.
    const adminGroup = by === "token" ? this.#adminGroups.get(issuer) : undefined;
    if (adminGroup !== undefined && groups.includes(adminGroup)) conferred.push(ADMINS);
    return [name, EVERYONE, USERS, ...conferred];
  }

  #trusts(by: Login["by"], issuer: string): boolean {
    return by === "service" ? this.usesLoginService : by !== "token" || this.#issuers.has(issuer);
  }

  /** Whether a connection with this login may begin or go on. */
  admits(login: Login): boolean {
    const { by, user, issuer, revision } = login;
    if (by === "open") return !this.isClosed;
    if (by === "none") return this.#grants.has(EVERYONE) || this.#grants.has(ANONYMOUS);
    const since = Math.max(this.#users.get(user)?.revision ?? 0, this.#issuers.get(issuer)?.revision ?? 0);
    return revision >= since && !this.logouts.has(login) && this.subjectsOf(login).length > 0;
  }

  /** Independent of `admits`: a session that is away keeps its rights across a new password. */
  rightsOf(login: Login, clientId: string): Rights {
    if (login.by === "local" || (login.by === "open" && !this.isClosed)) return ALL_RIGHTS;
    return this.#compile(this.subjectsOf(login), login, clientId);
  }

  /** The rights without the grants that need no login. */
  privateRightsOf(login: Login): Rights {
    const subjects = this.subjectsOf(login).filter(
      (subject) => subject !== EVERYONE && subject !== ANONYMOUS,
    );
    return this.#compile(subjects, login, "");
  }

  #compile(subjects: readonly string[], login: Login, clientId: string): Rights {
    if (subjects.length === 0) return NO_RIGHTS;
    // The user is the first subject. All clients of a user share one object unless a grant names the client id.
    const key = JSON.stringify(login.grants === undefined ? subjects : [subjects, login.grants]);
    const known = this.#compiled.get(key) ?? this.#compiled.get(`${key}:${clientId}`);
    if (known !== undefined) return known;
    const grants = subjects.flatMap((subject) => this.grantsTo(subject)).concat(ownGrantsOf(login));
    const filters = (wanted: Right): string[] =>
      grants.flatMap(({ right, filter }) =>
        right === wanted ? (expand(filter, login.user, clientId) ?? []) : [],
      );
    const limits = this.#limitsOf(login.user, subjects);
    const rights = new Rights(filters("read"), filters("write"), limits, subjects.includes(ADMINS));
    if (this.#compiled.size === COMPILED_MAX || this.#compiledLength > COMPILED_LENGTH_MAX) this.#forget();
    this.#compiledLength += key.length;
    this.#compiled.set(
      grants.some(({ filter }) => filter.includes("%c")) ? `${key}:${clientId}` : key,
      rights,
    );
    return rights;
  }

  #forget(): void {
    this.#compiled.clear();
    this.#compiledLength = 0;
  }

  /** False when it is certain that nothing has changed for the login since that revision: adding one user does not cost a look at all others. */
  touchedSince(revision: number, { user }: Login): boolean {
    return revision !== this.revision - 1 || this.#touched === null || this.#touched.has(user);
  }

  /** Makes the next revision from valid changes. */
  advance(changes: readonly AccessChange[]): void {
    const users = changes.map(userOf);
    this.#touched = this.isClosed && !users.includes(null) ? new Set(users) : null;
    this.revision += 1;
    this.#forget();
    for (const change of changes) this.change(change, this.revision);
  }

  /** Makes the next revision, in which one cookie counts no longer. */
  logOut(user: string, cookie: string, expiresAtMs: number): void {
    this.#touched = new Set([user]);
    this.revision += 1;
    this.logouts.add(user, { cookie, revision: this.revision }, expiresAtMs);
  }

  /** One step of `advance`, or of loading stored rules. */
  change(change: AccessChange, revision: number): void {
    switch (change.op) {
      case "add-user":
        this.#setUser(this.isClosed ? change : { ...change, groups: [...change.groups, ADMINS] }, revision);
        break;
      case "set-user":
        this.#setUser(change, revision);
        break;
      case "remove-user":
        for (const grant of this.grantsTo(change.name)) this.#setGrant(grant, false);
        this.#users.delete(change.name);
        this.#limits.delete(change.name);
        break;
      case "grant":
      case "revoke":
        this.#setGrant(change, change.op === "grant");
        break;
      case "set-limits":
        if (LIMIT_NAMES.some((name) => change.limits[name] > 0)) this.#limits.set(change.to, change.limits);
        else this.#limits.delete(change.to);
        break;
      case "set-issuer":
        this.#setIssuer(change, revision);
        break;
      case "remove-issuer":
        this.#issuers.delete(change.name);
        this.#adminGroups.delete(change.name);
        break;
      case "set-key":
        this.key ||= change.key;
        break;
      case "use-login-service":
        this.usesLoginService = true;
        this.isClosed = true;
    }
  }

  #setUser(change: Pick<User, "name"> & Partial<User>, revision: number): void {
    const before = this.#users.get(change.name) ?? { password: "", groups: [], blocked: false, revision: 0 };
    const { name, password = before.password, groups = before.groups, blocked = before.blocked } = change;
    const endsLogins = password !== before.password || (blocked && !before.blocked);
    this.loadUser(
      { name, password, blocked, groups: [...new Set(groups)].sort() },
      endsLogins ? revision : before.revision,
    );
  }

  loadUser({ name, password, groups, blocked }: User, revision: number): void {
    this.#users.set(name, { name, password, groups, blocked, revision });
    this.isClosed = true;
  }

  #setIssuer({ name, settings }: Issuer, revision: number): void {
    if (this.#issuers.get(name)?.settings !== settings) this.#issuers.set(name, { name, settings, revision });
    const adminGroup = adminGroupOf({ settings });
    if (adminGroup === "") this.#adminGroups.delete(name);
    else this.#adminGroups.set(name, adminGroup);
    this.isClosed = true;
  }

  #setGrant({ to, right, filter }: AccessGrant, isGranted: boolean): void {
    const grants = this.#grants.get(to) ?? new Map<string, AccessGrant>();
    const before = grants.size;
    if (isGranted) grants.set(`${right} ${filter}`, { to, right, filter });
    else grants.delete(`${right} ${filter}`);
    this.#grantCount += grants.size - before;
    if (grants.size > 0) this.#grants.set(to, grants);
    else this.#grants.delete(to);
  }

  /** Each limit is the user's own, else the highest that one of the groups sets. */
  #limitsOf(user: string, subjects: readonly string[]): UserLimits {
    const all = subjects.flatMap((subject) => this.#limits.get(subject) ?? []);
    if (all.length === 0) return NO_LIMITS;
    const limits = { ...this.limitsTo(user) };
    for (const name of LIMIT_NAMES) limits[name] ||= Math.max(...all.map((one) => one[name]));
    return limits;
  }
}

/** The grants that a login service has given to this login. */
function ownGrantsOf({ user: to, grants }: Login): AccessGrant[] {
  if (grants === undefined) return [];
  return (["read", "write"] as const).flatMap((right) =>
    grants[right].map((filter) => ({ to, right, filter })),
  );
}

/** The one user that a change is about; `null` when it may be about many. */
function userOf(change: AccessChange): string | null {
  if ("to" in change) return change.to.startsWith("@") ? null : change.to;
  return change.op === "add-user" || change.op === "set-user" || change.op === "remove-user"
    ? change.name
    : null;
}
