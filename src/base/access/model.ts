/** The values of access control: users, grants, limits and issuers as the replicated state has them, their changes, and logins. */

/** With or without a login. */
export const EVERYONE = "@everyone";
/** Without a login only, as the first `topic` lines of a mosquitto ACL file. */
export const ANONYMOUS = "@anonymous";
/** With a login. */
export const USERS = "@users";
/** Every right. Certificates and login services never confer it, and a token only by its issuer's `adminGroup`. */
export const ADMINS = "@admins";
export const BUILT_IN_GROUPS: readonly string[] = [ADMINS, ANONYMOUS, EVERYONE, USERS];

export interface User {
  readonly name: string;
  /** A hash that names its scheme (security/passwords.ts); "" for a user of tokens or certificates. */
  readonly password: string;
  /** With their `@`, sorted. */
  readonly groups: readonly string[];
  readonly blocked: boolean;
}

export type Right = "read" | "write";

export interface AccessGrant {
  /** A group or a user; the user need not have a record. */
  readonly to: string;
  readonly right: Right;
  /** `%u` stands for the user and `%c` for the client id; `%%` is a percent sign. */
  readonly filter: string;
}

export const LIMIT_NAMES = ["connections", "subscriptions", "publishesPerSecond", "bytesPerSecond"] as const;

/** Ceilings of one user on each node: whole numbers, 0 where none is set. */
export type UserLimits = Readonly<Record<(typeof LIMIT_NAMES)[number], number>>;

export const NO_LIMITS: UserLimits = Object.freeze({
  connections: 0,
  subscriptions: 0,
  publishesPerSecond: 0,
  bytesPerSecond: 0,
});

export interface Issuer {
  /** The `iss` claim of its tokens. */
  readonly name: string;
  /** JSON (security/issuers.ts), of which the state machine reads only `adminGroup`. */
  readonly settings: string;
}

/** The group whose tokens are administrators, with its `@`; "" for none. Since behaviour 8: no earlier release stores the field. */
export function adminGroupOf({ settings }: Pick<Issuer, "settings">): string {
  try {
    const { adminGroup } = JSON.parse(settings);
    return typeof adminGroup === "string" ? adminGroup : "";
  } catch {
    // The machine has always taken any text.
    return "";
  }
}

/** Only `add-user` can fail because of the state; the others may be repeated. */
export type AccessChange =
  /** Fails with `user_exists`. The first user of an open cluster joins `@admins`. */
  | ({ readonly op: "add-user" } & User)
  /** Makes the user if necessary, and leaves missing fields as they are. */
  | ({ readonly op: "set-user"; readonly name: string } & Partial<User>)
  /** With the user's grants, limits and sessions. */
  | { readonly op: "remove-user"; readonly name: string }
  | ({ readonly op: "grant" | "revoke" } & AccessGrant)
  /** Limits of a group hold for each of its users. `NO_LIMITS` removes them. */
  | { readonly op: "set-limits"; readonly to: string; readonly limits: UserLimits }
  | ({ readonly op: "set-issuer" } & Issuer)
  | { readonly op: "remove-issuer"; readonly name: string }
  /** The random key that signs cookies. Only the first counts. */
  | { readonly op: "set-key"; readonly key: string }
  /** A node asks a login service. Like the first issuer, that closes the cluster for good. Since behaviour 7. */
  | { readonly op: "use-login-service" };

/**
 * "open": the node asked for none. "local": the secret in the data directory. "service": a login service has answered, since behaviour 7.
 * The order is part of the stored format.
 */
export const PROOFS = ["open", "none", "password", "token", "certificate", "local", "service"] as const;

/** The filters of each right, as in `AccessGrant`. */
export type OwnGrants = Readonly<Record<Right, readonly string[]>>;
export const NO_GRANTS: OwnGrants = Object.freeze({ read: [], write: [] });

/** The identity that a connection or a request has proved. It holds no secret. */
export interface Login {
  readonly by: (typeof PROOFS)[number];
  /** "" without a proof. */
  readonly user: string;
  /** Conferred by the token, the certificate or the login service, with their `@`. */
  readonly groups: readonly string[];
  /** Given by the login service. Other proofs have none. */
  readonly grants?: OwnGrants;
  /** The token's issuer; "" for other proofs. */
  readonly issuer: string;
  /** The revision of the rules that the proof was checked against. A later password, block or issuer ends the login. */
  readonly revision: number;
  /** 0 for never. The protocol servers watch it; it is not replicated. */
  readonly expiresAtMs: number;
  /** The key that signed the token, if it came from a JWKS address. Its withdrawal ends the login. Not replicated either. */
  readonly keyId?: string;
  /** Names the cookie that stands for the proof, so that a logout can end this login alone. MQTT sessions have none. */
  readonly cookie?: string;
}

export const NO_LOGIN: Login = Object.freeze({
  by: "none",
  user: "",
  groups: [],
  issuer: "",
  revision: 0,
  expiresAtMs: 0,
});
export const OPEN_LOGIN: Login = Object.freeze({ ...NO_LOGIN, by: "open" });
/** No user's name begins with `@`. */
export const LOCAL_LOGIN: Login = Object.freeze({ ...NO_LOGIN, by: "local", user: "@local" });
