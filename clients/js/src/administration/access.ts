/** Manages grants, user limits and token issuers, individually or as one document. */

import { checkOptions } from "../base/options.ts";
import { shaped } from "../base/shape.ts";
import { warn } from "../base/warnings.ts";
import {
  awaitRemoval,
  CANCELLABLE,
  type Cancellable,
  json,
  rowsIn,
  type Send,
  signalOf,
} from "../requests/managing.ts";
import type * as Wire from "../wire.ts";
import type { Optional } from "./consumer-types.ts";

export interface Forceable extends Cancellable {
  /** Makes a change that locks the caller out and leaves no administrator, instead of throwing `last_administrator`. */
  readonly force?: boolean | undefined;
}

export const FORCEABLE = { ...CANCELLABLE, force: "true or false" } as const;

/** Logs the warnings of a response, for the methods whose result has no place for them. */
export function logWarnings(response: unknown): void {
  for (const warning of Object(response).warnings ?? []) warn(warning);
}

export type Right = Grant["right"];

export interface Grant extends Wire.Grant {}

export interface Granted extends Wire.Granted {}

export interface GrantReason extends Wire.GrantReason {}

export interface WhyOptions extends Cancellable {
  /** The MQTT client id to substitute for `%c` in the grants' topic filters. */
  readonly clientId?: string;
  /** Groups to assume for the user, as if a token had supplied them. */
  readonly groups?: readonly string[];
}

const GRANTS = "access/grants";

export class Grants {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = send;
  }

  /**
   * Grants a user or `@group` the permissions in `rights` on a topic filter. An existing grant is left
   * unchanged.
   */
  async add(
    to: string,
    rights: Right | readonly Right[],
    filter: string,
    options: Cancellable = {},
  ): Promise<Granted> {
    const signal = signalOf("grants.add", options);
    const body = json({ to, rights: [rights].flat(), filter });
    const response = await this.#send({ method: "POST", path: GRANTS, ...body, signal });
    return shaped<Granted>(response, { grants: "object" });
  }

  /**
   * Revokes a grant, and closes the subscriptions that depend on it. The filter must be exactly the one that
   * was granted. Throws `grant_not_found`.
   */
  async delete(
    to: string,
    rights: Right | readonly Right[],
    filter: string,
    options: Cancellable = {},
  ): Promise<void> {
    const signal = signalOf("grants.delete", options, "removes");
    const query = { to, rights: [rights].flat().join(), filter };
    return awaitRemoval(this.#send({ method: "DELETE", path: GRANTS, query, signal }), "grant_not_found");
  }

  /** Returns all grants, or only the grants of one user or `@group`. */
  async list(to?: string, { signal }: Cancellable = {}): Promise<Grant[]> {
    const response = await this.#send({ method: "GET", path: GRANTS, query: { to }, signal });
    return rowsIn<Grant>(response, "grants", { to: "string", filter: "string" });
  }

  /**
   * Explains whether a user has a permission on a topic, and why. Pass `null` as `user` for an
   * unauthenticated client.
   */
  async why(
    user: string | null,
    right: Right,
    topic: string,
    { clientId, groups, signal }: WhyOptions = {},
  ): Promise<GrantReason> {
    const query = { user: user ?? undefined, right, topic, clientId, groups };
    const response = await this.#send({ method: "GET", path: "access/why", query, signal });
    return shaped<GrantReason>(response, { reason: "string", grants: "object" });
  }
}

/**
 * Connection, subscription and rate limits, enforced per user on each node. 0 means that the limit is not
 * set. A user's own limit takes precedence over those of the user's groups.
 */
export interface UserLimits extends Wire.UserLimits {}

export interface ListedLimits extends Wire.ListedLimits {}

const LIMITS = "access/limits";
const NO_LIMITS: UserLimits = { connections: 0, subscriptions: 0, publishesPerSecond: 0, bytesPerSecond: 0 };

export class Limits {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = send;
  }

  /**
   * Replaces the limits of a user, or those that a `@group` sets for each of its members. Omitted limits are
   * removed.
   */
  async set(to: string, limits: Optional<UserLimits>, options: Cancellable = {}): Promise<ListedLimits> {
    const signal = signalOf("limits.set", options);
    const given = Object.entries(limits).filter(([, limit]) => limit !== undefined);
    const body = json({ ...NO_LIMITS, ...Object.fromEntries(given) });
    const response = await this.#send({ method: "PATCH", path: LIMITS, query: { to }, ...body, signal });
    return shaped<ListedLimits>(response, { to: "string" });
  }

  async delete(to: string, options: Cancellable = {}): Promise<void> {
    await this.set(to, {}, { signal: signalOf("limits.delete", options, "removes") });
  }

  async list({ signal }: Cancellable = {}): Promise<ListedLimits[]> {
    const response = await this.#send({ method: "GET", path: LIMITS, signal });
    return rowsIn<ListedLimits>(response, "limits", { to: "string" });
  }
}

export interface IssuerSettings
  extends Pick<Wire.Issuer, "audience" | "algorithms">,
    Optional<Omit<Wire.Issuer, "name" | "audience" | "algorithms" | "keys">> {
  /**
   * The JSON Web Keys that verify the issuer's tokens. Set either `keys` or `jwksUrl`. Responses omit shared
   * secrets.
   */
  readonly keys?: readonly object[] | undefined;
}

export interface Issuer extends IssuerSettings, Pick<Wire.Issuer, "name"> {}

/** The settings of an issuer to change. `null` removes an optional one. */
export type IssuerChange = { readonly [Field in keyof IssuerSettings]?: IssuerSettings[Field] | null };

const ISSUERS = "access/issuers";

export class Issuers {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = send;
  }

  /**
   * Adds or replaces an issuer, so that the cluster trusts tokens whose `iss` claim is `name`. Like the first
   * user, the first issuer permanently turns on access control. An existing issuer keeps the restrictions that
   * `settings` omits, such as `forbidDelayed`.
   */
  async set(name: string, settings: IssuerSettings, options: Forceable = {}): Promise<void> {
    checkOptions("issuers.set", options, FORCEABLE);
    const { force, signal } = options;
    logWarnings(
      await this.#send({ method: "PUT", path: ISSUERS, query: { name, force }, ...json(settings), signal }),
    );
  }

  /** Changes only the given settings of an issuer, and closes its users' connections. Throws `issuer_not_found`. */
  async change(name: string, changes: IssuerChange, options: Forceable = {}): Promise<void> {
    checkOptions("issuers.change", options, FORCEABLE);
    const { force, signal } = options;
    logWarnings(
      await this.#send({ method: "PATCH", path: ISSUERS, query: { name, force }, ...json(changes), signal }),
    );
  }

  /**
   * Removes an issuer, and revokes the access of clients that authenticated with its tokens. Throws
   * `issuer_not_found`.
   */
  async delete(name: string, options: Forceable = {}): Promise<void> {
    checkOptions("issuers.delete", options, FORCEABLE, "removes");
    const { force, signal } = options;
    const removal = this.#send({ method: "DELETE", path: ISSUERS, query: { name, force }, signal });
    return awaitRemoval(removal, "issuer_not_found");
  }

  async list({ signal }: Cancellable = {}): Promise<Issuer[]> {
    const response = await this.#send({ method: "GET", path: ISSUERS, signal });
    return rowsIn<Issuer>(response, "issuers", { name: "string" });
  }
}

export interface AccessDocument extends Pick<Wire.AccessDocument, "users" | "grants"> {
  readonly limits?: readonly (Optional<UserLimits> & { readonly to: string })[];
  readonly issuers?: readonly Issuer[];
  /** The deny rules. If this is omitted, the cluster keeps its deny rules. An empty list removes them. */
  readonly deny?: readonly Wire.DenyRule[];
}

/** An exported access document. It has `deny` only if the cluster has deny rules. */
export type ExportedAccess = Required<Omit<AccessDocument, "deny">> & Pick<AccessDocument, "deny">;

/**
 * The response timeout for exporting or applying the access document, which may have hundreds of thousands of
 * entries.
 */
const DOCUMENT_MS_MAX = 120_000;

export class Access {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = send;
  }

  /**
   * Returns all users, grants, deny rules, limits and issuers. The result has no shared secrets, and has password
   * hashes only with `withHashes`.
   */
  async export({
    withHashes,
    signal,
  }: Cancellable & { readonly withHashes?: boolean | undefined } = {}): Promise<ExportedAccess> {
    const response = await this.#send({
      method: "GET",
      path: "access",
      query: { withHashes },
      signal,
      responseMsMax: DOCUMENT_MS_MAX,
    });
    return shaped<ExportedAccess>(response, { users: "object", grants: "object" });
  }

  /**
   * Atomically replaces all access rules, removing any that are not in the document. A document without
   * `deny` leaves the deny rules unchanged. It never changes a stored password or lifts a block, and adds users
   * with their hashes only with `withHashes`. Resolves with a human-readable list of the changes.
   */
  async apply(
    document: AccessDocument,
    options: Forceable & {
      readonly dryRun?: boolean | undefined;
      readonly withHashes?: boolean | undefined;
    } = {},
  ): Promise<readonly string[]> {
    checkOptions(
      "access.apply",
      options,
      { ...FORCEABLE, dryRun: "true or false", withHashes: "true or false" },
      "takes many",
    );
    const { dryRun, withHashes, force, signal } = options;
    const request = {
      path: "access",
      query: { dryRun, withHashes, force },
      signal,
      responseMsMax: DOCUMENT_MS_MAX,
    };
    const response = await this.#send({ method: "PUT", ...request, ...json(document) });
    logWarnings(response);
    return shaped<Wire.AccessChanges>(response, { changes: "object" }).changes;
  }
}
