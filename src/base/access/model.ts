/**
 * The data model of access control: users, grants, limits and token issuers as stored in the replicated
 * state, the changes to them, and client identities.
 */

/** The built-in group of all clients, authenticated or not. */
export const EVERYONE = "@everyone";
/**
 * The built-in group of unauthenticated clients. In a mosquitto ACL file, their permissions are the `topic`
 * lines that come before any `user` line.
 */
export const ANONYMOUS = "@anonymous";
/** The built-in group of all authenticated clients. */
export const USERS = "@users";
/**
 * The built-in group of administrators, who have every permission. A client certificate or an external login
 * service can never make a client an administrator. A token can, but only if it lists the group that is
 * configured as `adminGroup` for its issuer.
 */
export const ADMINS = "@admins";
export const BUILT_IN_GROUPS: readonly string[] = [ADMINS, ANONYMOUS, EVERYONE, USERS];

export interface User {
  readonly name: string;
  /**
   * The password hash, including its scheme (see security/passwords.ts), or "" if the user authenticates with
   * tokens or certificates.
   */
  readonly password: string;
  /** The sorted names of the user's groups, each with its `@` prefix. */
  readonly groups: readonly string[];
  readonly blocked: boolean;
}

/**
 * The permissions that a grant can give. Their order is part of the stored format. "publisher" lets a client
 * see who published the messages that it may read.
 */
export const PERMISSIONS = ["read", "write", "publisher"] as const;

export type Permission = (typeof PERMISSIONS)[number];

export interface AccessGrant {
  /**
   * The name of the user or group that gets this permission. It may name a user that the broker does not
   * store, such as one who authenticates with a token.
   */
  readonly to: string;
  readonly right: Permission;
  /**
   * The topic filter that the grant applies to. `%u` stands for the user name, `%c` for the client id, and
   * `%%` for a percent sign.
   */
  readonly filter: string;
}

export const LIMIT_NAMES = ["connections", "subscriptions", "publishesPerSecond", "bytesPerSecond"] as const;

/**
 * The limits that each node applies to one user. The values are integers, and 0 means that no limit is set.
 */
export type UserLimits = Readonly<Record<(typeof LIMIT_NAMES)[number], number>>;

export const NO_LIMITS: UserLimits = Object.freeze({
  connections: 0,
  subscriptions: 0,
  publishesPerSecond: 0,
  bytesPerSecond: 0,
});

export interface Issuer {
  /** The issuer's name, which equals the `iss` claim of its tokens. */
  readonly name: string;
  /**
   * The issuer's settings as JSON (see security/issuers.ts). The state machine reads only `adminGroup`,
   * `grantsClaim`, `forbidDelayed` and `revoker`.
   */
  readonly settings: string;
}

/**
 * Returns a token issuer's `adminGroup` setting, with its `@` prefix, or "" if it is not set. A client whose
 * token from this issuer lists that group is an administrator.
 */
export function adminGroupOf({ settings }: Pick<Issuer, "settings">): string {
  return textIn(settings, "adminGroup");
}

/** Returns the name of the claim in which an issuer's tokens carry their own grants, or "" if they carry none. */
export function grantsClaimOf({ settings }: Pick<Issuer, "settings">): string {
  return textIn(settings, "grantsClaim");
}

/** Returns whether an issuer's tokens may not use delayed messages and schedules. */
export function forbidsDelayed({ settings }: Pick<Issuer, "settings">): boolean {
  return valueIn(settings, "forbidDelayed") === true;
}

/**
 * Returns whether an issuer's tokens may create schedules, and delayed messages that are due after they expire.
 * The setting is stored as `forbidDelayed: false`, for the reason that `storedSettings` gives.
 */
export function allowsDelayed({ settings }: Pick<Issuer, "settings">): boolean {
  return valueIn(settings, "forbidDelayed") === false;
}

/**
 * Returns the user or group that may revoke an issuer's tokens without being an administrator, or "" if there
 * is none.
 */
export function revokerOf({ settings }: Pick<Issuer, "settings">): string {
  return textIn(settings, "revoker");
}

function textIn(settings: string, field: string): string {
  const value = valueIn(settings, field);
  return typeof value === "string" ? value : "";
}

function valueIn(settings: string, field: string): unknown {
  try {
    return JSON.parse(settings)[field];
  } catch {
    // The token issuer's settings are not valid JSON, so report that the field is not set. This can happen
    // because the state machine stores the settings without parsing them.
    return undefined;
  }
}

/** A change to the access rules. All operations except `add-user` are idempotent. */
export type AccessChange =
  /**
   * Creates a user, or fails with `user_exists`. If the cluster does not require authentication yet, this
   * first user turns it on and becomes an administrator (joins `@admins`).
   */
  | ({ readonly op: "add-user" } & User)
  /** Creates or updates a user. Omitted fields are left unchanged. */
  | ({ readonly op: "set-user"; readonly name: string } & Partial<User>)
  /** Removes a user, together with the user's grants, limits and sessions. Its deny rules remain. */
  | { readonly op: "remove-user"; readonly name: string }
  | ({ readonly op: "grant" | "revoke" } & AccessGrant)
  /** Adds or removes a deny rule, which wins over every grant. */
  | ({ readonly op: "deny" | "undeny" } & AccessGrant)
  /**
   * Sets the limits of a user or group. A group's limits apply to each of its users. `NO_LIMITS` removes the
   * limits.
   */
  | { readonly op: "set-limits"; readonly to: string; readonly limits: UserLimits }
  | ({ readonly op: "set-issuer" } & Issuer)
  | { readonly op: "remove-issuer"; readonly name: string }
  /** Sets the random key that signs cookies. It has no effect if a key is already set. */
  | { readonly op: "set-key"; readonly key: string }
  /**
   * Records that a node checks credentials with an external login service. From then on, the whole cluster
   * permanently requires clients to authenticate.
   */
  | { readonly op: "use-login-service" };

/**
 * The authentication methods. Their order is part of the stored format.
 *
 * - "open": the node did not require authentication.
 * - "local": the client presented the secret from the data directory.
 * - "service": a login service accepted the client.
 */
export const AUTHENTICATION_METHODS = [
  "open",
  "none",
  "password",
  "token",
  "certificate",
  "local",
  "service",
] as const;

/**
 * The topic filters that a login service or a token granted to one client, by permission. The syntax is that
 * of `AccessGrant.filter`.
 */
export interface OwnGrants {
  readonly read: readonly string[];
  readonly write: readonly string[];
  /**
   * Absent if there are none. These filters are not replicated, because only the MQTT or HTTP server that the
   * client is connected to checks them.
   */
  readonly publisher?: readonly string[];
}
export const NO_GRANTS: OwnGrants = Object.freeze({ read: [], write: [] });

/** The claims by which a token can be revoked. */
export interface TokenFacts {
  /** The time at which the token was issued, in whole seconds since 1970, or 0 if it does not say. */
  readonly iat: number;
  /** A digest of the token's id, which keeps cookies and log entries small, or "" if it has no id. */
  readonly jti: string;
}

/** Identifies an X.509 certificate. A serial number is unique only among the certificates of one CA. */
export interface CertificateId {
  /** The distinguished name of the CA that issued the certificate, such as `O=Acme, CN=Device CA`. */
  readonly issuer: string;
  /** The serial number, as whole bytes in upper-case hexadecimal without leading zero bytes. */
  readonly serial: string;
}

/** The authenticated identity of a connection or request. It contains no secrets. */
export interface Identity {
  readonly by: (typeof AUTHENTICATION_METHODS)[number];
  /** The user name, or "" for an unauthenticated client. */
  readonly user: string;
  /** The groups conferred by the token, the certificate or the login service, each with its `@` prefix. */
  readonly groups: readonly string[];
  /**
   * The grants that came with this client's credentials, from a login service or from the grants claim of its
   * token. They do not apply to the user's other clients. Absent if there is no such service or claim.
   */
  readonly grants?: OwnGrants;
  /** The token's issuer, or "" for other authentication methods. */
  readonly issuer: string;
  /** Absent for other authentication methods, and in what was stored or signed before cluster version 11. */
  readonly token?: TokenFacts;
  /**
   * The client's certificate, followed by those of its intermediate CAs. Revoking any of them ends the identity.
   * Absent for other authentication methods, and in what was stored or signed before cluster version 12.
   */
  readonly certificates?: readonly CertificateId[];
  /** Present if the node could not tell which intermediate CAs belong in `certificates`. It is not replicated. */
  readonly hasPartialChain?: true;
  /**
   * Present if `groups` may be incomplete. It is the revision of the access rules up to which no group with a
   * deny rule is missing. The identity is not accepted after a later such rule. This field is not replicated.
   */
  readonly groupsAsOf?: number;
  /**
   * The version number of the access rules when the client authenticated. It is used to end outdated logins.
   * The client loses access if, in a later version, the user's password is changed, the user is blocked, or
   * the token issuer's settings are changed.
   */
  readonly revision: number;
  /**
   * The time at which the client's authentication expires, or 0 for never. This time is not replicated
   * through Raft. Only the MQTT or HTTP server that the client is connected to checks it.
   */
  readonly expiresAtMs: number;
  /**
   * The id of the key that signed the token, if the key came from a JWKS URL. The identity becomes invalid
   * when the issuer withdraws that key. This field is not replicated.
   */
  readonly keyId?: string;
  /**
   * The identifier of the cookie that the client authenticated with, so that a logout can revoke only that
   * cookie. Absent for MQTT sessions.
   */
  readonly cookie?: string;
}

export const ANONYMOUS_IDENTITY: Identity = Object.freeze({
  by: "none",
  user: "",
  groups: [],
  issuer: "",
  revision: 0,
  expiresAtMs: 0,
});
export const OPEN_IDENTITY: Identity = Object.freeze({ ...ANONYMOUS_IDENTITY, by: "open" });
/**
 * The identity of a client that authenticates with the secret stored in the node's data directory. Such a
 * client has every permission. Its name, `@local`, cannot collide with a real user's, because user names
 * cannot start with `@`.
 */
export const LOCAL_IDENTITY: Identity = Object.freeze({ ...ANONYMOUS_IDENTITY, by: "local", user: "@local" });
