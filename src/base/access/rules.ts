/**
 * The access rules (users, grants, limits and token issuers) and the authorization decisions based on them.
 * Only the state machine modifies the rules.
 */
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
  grantsClaimOf,
  type Identity,
  type Issuer,
  LIMIT_NAMES,
  NO_LIMITS,
  PERMISSIONS,
  type Permission,
  USERS,
  type User,
  type UserLimits,
} from "./model.js";
import { ALL_PERMISSIONS, NO_PERMISSIONS, Permissions } from "./permissions.js";

/**
 * A stored user or token issuer, plus the version of the access rules (`revision`) from which its logins are
 * valid. For example, a password change raises the user's `revision`, so clients that logged in before the
 * change are no longer accepted.
 */
type Revised<Value> = Value & { readonly revision: number };

/** The maximum number of cached permission sets. The cache is cleared when it is full. */
const COMPILED_MAX = 32_768;
/**
 * The maximum total length of the keys in the cache of clients' computed permissions. Limiting the number of
 * entries is not enough to bound its memory, because a key lists a client's groups and permissions and can be
 * kilobytes long.
 */
const COMPILED_LENGTH_MAX = 4 * 1024 * 1024;

export class AccessRules {
  /**
   * Whether all nodes require authentication. It becomes true permanently with the first user, issuer or
   * login service.
   */
  isClosed = false;
  /**
   * Whether any node has ever been configured to check clients' credentials with an external login service.
   */
  usesLoginService = false;
  /** A counter that increases with each command that changes the access rules. */
  revision = 0;
  /** The key that signs cookies, or "" before the first `set-key` change. */
  key = "";
  readonly logouts = new Logouts();
  readonly #users = new Map<string, Revised<User>>();
  readonly #issuers = new Map<string, Revised<Issuer>>();
  /** The administrator group of each token issuer that defines one, keyed by issuer name. */
  readonly #adminGroups = new Map<string, string>();
  /** The names of the issuers whose tokens carry their own grants. */
  readonly #grantingIssuers = new Set<string>();
  /** All grants, keyed by user or group, and then by permission and filter. */
  readonly #grants = new Map<string, Map<string, AccessGrant>>();
  readonly #limits = new Map<string, UserLimits>();
  #grantCount = 0;
  readonly #compiled = new Map<string, Permissions>();
  #compiledLength = 0;
  /**
   * The names of the users affected by the latest change to the access rules, so that only their clients need
   * to be checked again. It is `null` if the change may affect anyone.
   */
  #touched: ReadonlySet<string | null> | null = null;

  /**
   * The total number of stored access control records: users, granted permissions, user and group limits,
   * token issuers and logouts.
   */
  get size(): number {
    return this.#users.size + this.#grantCount + this.#limits.size + this.#issuers.size + this.logouts.size;
  }

  /**
   * Whether more than one user may have access to the broker, in which case per-user quotas apply.
   *
   * Counting the stored users is not enough, because a user with a token or certificate needs no stored
   * account. So this is also true if the rules could give such users access, for example through a permission
   * granted to a group.
   */
  get hasSeveralUsers(): boolean {
    if (!this.isClosed) return false;
    if (this.usesLoginService || this.#users.size > 1 || this.#grants.size > 1) return true;
    if (this.#adminGroups.size > 0 || this.hasTokenGrants) return true;
    const [grantee] = this.#grants.keys();
    return grantee !== undefined && !this.#users.has(grantee);
  }

  /** Whether the tokens of any issuer carry their own grants. */
  get hasTokenGrants(): boolean {
    return this.#grantingIssuers.size > 0;
  }

  user(name: string): Revised<User> | undefined {
    return this.#users.get(name);
  }

  /** Returns all users. The order is unspecified, as it is for issuers, grants and limits. */
  users(): Iterable<User> {
    return this.#users.values();
  }

  issuer(name: string): Revised<Issuer> | undefined {
    return this.#issuers.get(name);
  }

  issuers(): Iterable<Issuer> {
    return this.#issuers.values();
  }

  /** Maps an issuer's name to the group that makes the holders of its tokens administrators. */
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

  /**
   * Returns the names of all stored users, and of all users and groups that have been given a permission or a
   * limit.
   */
  subjects(): ReadonlySet<string> {
    return new Set([...this.#users.keys(), ...this.#grants.keys(), ...this.#limits.keys()]);
  }

  /**
   * Returns the user and the groups whose grants apply to an identity. The list is empty if the identity is
   * no longer accepted, for example because its user is blocked or its token's issuer was removed.
   */
  subjectsOf({ by, user: name, groups, issuer }: Identity): readonly string[] {
    if (by === "local" || (by === "open" && !this.isClosed)) return [ADMINS];
    if (by === "open" || by === "none") return [EVERYONE, ANONYMOUS];
    const { password = "", blocked = false, groups: joined = [] } = this.#users.get(name) ?? {};
    // A user that has a password can authenticate only with that password, not by any other method.
    if (blocked || (by === "password") !== (password !== "")) return [];
    if (by === "password") return [name, EVERYONE, USERS, ...joined];
    if (name === "" || name.startsWith("@") || !this.#trusts(by, issuer)) return [];
    const conferred = [...new Set([...joined, ...groups])].filter(
      (group) => group.startsWith("@") && group !== ADMINS && !isImpliedGroup(group),
    );
    // A client with a token is an administrator only if the token itself lists the group that is configured
    // as its issuer's `adminGroup`. Ignore the groups of the stored user with the same name. Otherwise any
    // issuer could gain administrator access by putting an administrator's name in a token.
    const adminGroup = by === "token" ? this.#adminGroups.get(issuer) : undefined;
    if (adminGroup !== undefined && groups.includes(adminGroup)) conferred.push(ADMINS);
    return [name, EVERYONE, USERS, ...conferred];
  }

  #trusts(by: Identity["by"], issuer: string): boolean {
    return by === "service" ? this.usesLoginService : by !== "token" || this.#issuers.has(issuer);
  }

  /** Returns whether a client with this identity may connect or stay connected. */
  admits(identity: Identity): boolean {
    const { by, user, issuer, revision } = identity;
    if (by === "open") return !this.isClosed;
    if (by === "none") return this.#grants.has(EVERYONE) || this.#grants.has(ANONYMOUS);
    const since = Math.max(this.#users.get(user)?.revision ?? 0, this.#issuers.get(issuer)?.revision ?? 0);
    return revision >= since && !this.logouts.has(identity) && this.subjectsOf(identity).length > 0;
  }

  /**
   * Returns what an authenticated client may read and write. It does not check that the client's credentials
   * are still valid; `admits` does that. An offline persistent session therefore keeps its permissions after
   * a password change.
   */
  permissionsOf(identity: Identity, clientId: string): Permissions {
    if (identity.by === "local" || (identity.by === "open" && !this.isClosed)) return ALL_PERMISSIONS;
    return this.#compile(this.subjectsOf(identity), identity, clientId);
  }

  /**
   * Returns a client's permissions without those that it has only through the public groups, `@everyone` and
   * `@anonymous`.
   */
  privatePermissionsOf(identity: Identity): Permissions {
    const subjects = this.subjectsOf(identity).filter(
      (subject) => subject !== EVERYONE && subject !== ANONYMOUS,
    );
    return this.#compile(subjects, identity, "");
  }

  #compile(subjects: readonly string[], identity: Identity, clientId: string): Permissions {
    if (subjects.length === 0) return NO_PERMISSIONS;
    // Build the cache key for this client's permissions from what determines them: its user and groups
    // (`subjects`), and any `grants` from a login service or a token. The client id is appended below only if
    // a permission depends on it through `%c`, so a user's clients normally share one entry.
    const key = JSON.stringify(identity.grants === undefined ? subjects : [subjects, identity.grants]);
    const known = this.#compiled.get(key) ?? this.#compiled.get(`${key}:${clientId}`);
    if (known !== undefined) return known;
    const grants = subjects.flatMap((subject) => this.grantsTo(subject)).concat(ownGrantsOf(identity));
    const filters = (wanted: Permission): string[] =>
      grants.flatMap(({ right, filter }) =>
        right === wanted ? (expand(filter, identity.user, clientId) ?? []) : [],
      );
    const limits = this.#limitsOf(identity.user, subjects);
    const permissions = new Permissions(
      filters("read"),
      filters("write"),
      limits,
      subjects.includes(ADMINS),
      filters("publisher"),
    );
    if (this.#compiled.size === COMPILED_MAX || this.#compiledLength > COMPILED_LENGTH_MAX)
      this.#clearCache();
    this.#compiledLength += key.length;
    this.#compiled.set(
      grants.some(({ filter }) => filter.includes("%c")) ? `${key}:${clientId}` : key,
      permissions,
    );
    return permissions;
  }

  #clearCache(): void {
    this.#compiled.clear();
    this.#compiledLength = 0;
  }

  /**
   * Returns whether the rules for this user may have changed since `revision`. It lets callers avoid
   * rechecking all clients when only one user has changed.
   */
  touchedSince(revision: number, { user }: Identity): boolean {
    return revision !== this.revision - 1 || this.#touched === null || this.#touched.has(user);
  }

  /** Applies already validated changes as the next revision of the access rules. */
  advance(changes: readonly AccessChange[]): void {
    const users = changes.map(userOf);
    this.#touched = this.isClosed && !users.includes(null) ? new Set(users) : null;
    this.revision += 1;
    this.#clearCache();
    for (const change of changes) this.change(change, this.revision);
  }

  /**
   * Logs a user out by revoking the session cookie with the id `cookie`, which would otherwise be valid until
   * `expiresAtMs`. Like any change to the access rules, this increments their version number.
   */
  logOut(user: string, cookie: string, expiresAtMs: number): void {
    this.#touched = new Set([user]);
    this.revision += 1;
    this.logouts.add(user, { cookie, revision: this.revision }, expiresAtMs);
  }

  /**
   * Applies one change to the access rules, such as adding a user or granting a permission. `revision` is the
   * version number of the rules that the change belongs to. It is used both for new changes and for loading
   * stored rules.
   */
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
        this.#grantingIssuers.delete(change.name);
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
    const invalidatesIdentities = password !== before.password || (blocked && !before.blocked);
    this.loadUser(
      { name, password, blocked, groups: [...new Set(groups)].sort() },
      invalidatesIdentities ? revision : before.revision,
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
    if (grantsClaimOf({ settings }) === "") this.#grantingIssuers.delete(name);
    else this.#grantingIssuers.add(name);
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

  /**
   * Returns a user's effective limits. Each is the user's own limit if set, or else the highest among the
   * user's groups.
   */
  #limitsOf(user: string, subjects: readonly string[]): UserLimits {
    const all = subjects.flatMap((subject) => this.#limits.get(subject) ?? []);
    if (all.length === 0) return NO_LIMITS;
    const limits = { ...this.limitsTo(user) };
    for (const name of LIMIT_NAMES) limits[name] ||= Math.max(...all.map((one) => one[name]));
    return limits;
  }
}

/**
 * Returns the topic permissions that a login service or a token gave this client when it authenticated, in the
 * same form as stored permissions.
 */
function ownGrantsOf({ user: to, grants }: Identity): AccessGrant[] {
  if (grants === undefined) return [];
  return PERMISSIONS.flatMap((right) => (grants[right] ?? []).map((filter) => ({ to, right, filter })));
}

/** Returns the user that a change affects, or `null` if it may affect several users. */
function userOf(change: AccessChange): string | null {
  if ("to" in change) return change.to.startsWith("@") ? null : change.to;
  return change.op === "add-user" || change.op === "set-user" || change.op === "remove-user"
    ? change.name
    : null;
}
