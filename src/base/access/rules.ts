/**
 * The access rules (users, grants, deny rules, limits, token issuers and revocations) and the authorization
 * decisions based on them. Only the state machine modifies the rules.
 */
import { isImpliedGroup } from "./check.ts";
import { denialOf } from "./denials.ts";
import { expand } from "./filters.ts";
import { Logouts } from "./logouts.ts";
import {
  type AccessChange,
  type AccessGrant,
  ADMINS,
  ANONYMOUS,
  adminGroupOf,
  EVERYONE,
  forbidsDelayed,
  grantsClaimOf,
  type Identity,
  type Issuer,
  LIMIT_NAMES,
  NO_LIMITS,
  PERMISSIONS,
  type Permission,
  revokerOf,
  USERS,
  type User,
  type UserLimits,
} from "./model.ts";
import { ALL_PERMISSIONS, NO_PERMISSIONS, Permissions } from "./permissions.ts";
import { isTargetOf, Revocations, type RevocationTarget } from "./revocations.ts";
import { RuleTable } from "./rule-table.ts";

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
  readonly revocations = new Revocations();
  readonly #users = new Map<string, Revised<User>>();
  readonly #issuers = new Map<string, Revised<Issuer>>();
  /** The administrator group of each token issuer that defines one, keyed by issuer name. */
  readonly #adminGroups = new Map<string, string>();
  /** The names of the issuers whose tokens carry their own grants. */
  readonly #grantingIssuers = new Set<string>();
  /** The names of the issuers whose tokens may not use delayed messages. */
  readonly #undelayedIssuers = new Set<string>();
  readonly #grants = new RuleTable();
  readonly #denials = new RuleTable();
  /** The revision at which each group with deny rules got its latest one. Built-in groups are left out. */
  readonly #groupDenials = new Map<string, number>();
  readonly #limits = new Map<string, UserLimits>();
  readonly #compiled = new Map<string, Permissions>();
  #compiledLength = 0;
  /**
   * Tells which clients the latest change to the access rules affects, so that only those need to be checked
   * again. It is `null` if the change may affect anyone.
   */
  #touches: ((identity: Identity) => boolean) | null = null;

  /**
   * The total number of stored access control records: users, grants, deny rules, user and group limits,
   * token issuers and logouts. Revocations have their own limit.
   */
  get size(): number {
    const rules = this.#grants.size + this.#denials.size;
    return this.#users.size + rules + this.#limits.size + this.#issuers.size + this.logouts.size;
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
    if (this.usesLoginService || this.#users.size > 1 || this.#grants.subjects.size > 1) return true;
    if (this.#adminGroups.size > 0 || this.hasTokenGrants) return true;
    const [grantee] = this.#grants.subjects.keys();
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

  grants(): Iterable<AccessGrant> {
    return this.#grants.all();
  }

  grantsTo(subject: string): readonly AccessGrant[] {
    return this.#grants.to(subject);
  }

  denials(): Iterable<AccessGrant> {
    return this.#denials.all();
  }

  denialsTo(subject: string): readonly AccessGrant[] {
    return this.#denials.to(subject);
  }

  /** Returns the revision at which a group got its latest deny rule, or 0 if it has none or is built in. */
  denialRevisionOf(group: string): number {
    return this.#groupDenials.get(group) ?? 0;
  }

  limits(): Iterable<readonly [subject: string, limits: UserLimits]> {
    return this.#limits;
  }

  limitsTo(subject: string): UserLimits {
    return this.#limits.get(subject) ?? NO_LIMITS;
  }

  /**
   * Returns the names of all stored users, and of all users and groups that have a grant, a deny rule or a
   * limit.
   */
  subjects(): ReadonlySet<string> {
    const tables = [this.#users, this.#grants.subjects, this.#denials.subjects, this.#limits];
    return new Set(tables.flatMap((table) => [...table.keys()]));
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
    if (by === "none") return this.#grants.subjects.has(EVERYONE) || this.#grants.subjects.has(ANONYMOUS);
    const since = Math.max(this.#users.get(user)?.revision ?? 0, this.#issuers.get(issuer)?.revision ?? 0);
    if (revision < since || this.logouts.has(identity) || this.isRevoked(identity)) return false;
    return this.subjectsOf(identity).length > 0 && !this.mayMissDenial(identity);
  }

  isRevoked(identity: Identity): boolean {
    return this.revocations.allOf(identity).length > 0;
  }

  /** Returns whether the identity may lack a group that has a deny rule. See `Identity.groupsAsOf`. */
  mayMissDenial({ groupsAsOf }: Identity): boolean {
    if (groupsAsOf === undefined) return false;
    for (const revision of this.#groupDenials.values()) if (revision > groupsAsOf) return true;
    return false;
  }

  /**
   * Returns whether a client may revoke, list and restore an issuer's tokens. Besides administrators, the
   * issuer's `revoker` may, but not with a token from another issuer, which could claim any name or group.
   */
  mayRevokeTokens(identity: Identity, issuer: string): boolean {
    const subjects = this.subjectsOf(identity);
    if (subjects.includes(ADMINS)) return true;
    const stored = this.#issuers.get(issuer);
    const isTrusted = identity.by === "password" || (identity.by === "token" && identity.issuer === issuer);
    return isTrusted && stored !== undefined && subjects.includes(revokerOf(stored));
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
    const isUndelayed = this.#undelayedIssuers.has(identity.issuer);
    const sources = JSON.stringify(identity.grants === undefined ? subjects : [subjects, identity.grants]);
    const key = isUndelayed ? `!${sources}` : sources;
    const known = this.#compiled.get(key) ?? this.#compiled.get(`${key}:${clientId}`);
    if (known !== undefined) return known;
    const grants = subjects.flatMap((subject) => this.grantsTo(subject)).concat(ownGrantsOf(identity));
    const filters = (wanted: Permission): string[] =>
      grants.flatMap(({ right, filter }) =>
        right === wanted ? (expand(filter, identity.user, clientId) ?? []) : [],
      );
    const denials = subjects.flatMap((subject) => this.denialsTo(subject));
    const limits = this.#limitsOf(identity.user, subjects);
    const permissions = new Permissions(
      filters("read"),
      filters("write"),
      limits,
      subjects.includes(ADMINS),
      filters("publisher"),
      isUndelayed || denials.length > 0
        ? {
            denials: denials.map((rule) => denialOf(rule, identity.user, clientId)),
            forbidsDelayed: isUndelayed,
          }
        : undefined,
    );
    if (this.#compiled.size === COMPILED_MAX || this.#compiledLength > COMPILED_LENGTH_MAX)
      this.#clearCache();
    this.#compiledLength += key.length;
    this.#compiled.set(
      [...grants, ...denials].some(({ filter }) => filter.includes("%c")) ? `${key}:${clientId}` : key,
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
  touchedSince(revision: number, identity: Identity): boolean {
    return revision !== this.revision - 1 || this.#touches === null || this.#touches(identity);
  }

  /**
   * Applies already validated changes as the next revision of the access rules. Returns the users that they affect,
   * or `null` if they may affect anyone.
   */
  advance(changes: readonly AccessChange[]): ReadonlySet<string> | null {
    const names = changes.map(userOf);
    const users = this.isClosed && names.every((name) => name !== null) ? new Set(names) : null;
    this.#touches = users && (({ user }) => users.has(user));
    this.revision += 1;
    this.#clearCache();
    for (const change of changes) this.change(change, this.revision);
    return users;
  }

  /**
   * Logs a user out by revoking the session cookie with the id `cookie`, which would otherwise be valid until
   * `expiresAtMs`. Like any change to the access rules, this increments their version number.
   */
  logOut(user: string, cookie: string, expiresAtMs: number): void {
    this.#touches = (identity) => identity.user === user;
    this.revision += 1;
    this.logouts.add(user, { cookie, revision: this.revision }, expiresAtMs);
  }

  /**
   * Starts the next revision after a change to `revocations`. `revoked` is the target that was added, if any.
   * Removing a revocation affects no connected client.
   */
  advanceRevocations(revoked?: RevocationTarget): void {
    // A client without `token` facts may have the revoked id. See `Gate.admits`.
    this.#touches = (identity) =>
      revoked !== undefined &&
      (isTargetOf(revoked, identity) || (identity.issuer === revoked.issuer && identity.token === undefined));
    this.revision += 1;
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
        for (const grant of this.grantsTo(change.name)) this.#grants.set(grant, false);
        this.#users.delete(change.name);
        this.#limits.delete(change.name);
        break;
      case "grant":
      case "revoke":
        this.#grants.set(change, change.op === "grant");
        break;
      case "deny":
      case "undeny":
        this.#setDenial(change, change.op === "deny", revision);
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
        this.#undelayedIssuers.delete(change.name);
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
    if (forbidsDelayed({ settings })) this.#undelayedIssuers.add(name);
    else this.#undelayedIssuers.delete(name);
    this.isClosed = true;
  }

  #setDenial(rule: AccessGrant, isDenied: boolean, revision: number): void {
    const { to } = rule;
    if (!this.#denials.set(rule, isDenied) || !to.startsWith("@") || isImpliedGroup(to)) return;
    if (isDenied) this.#groupDenials.set(to, revision);
    else if (!this.#denials.subjects.has(to)) this.#groupDenials.delete(to);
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
