/** Manages grants, limits and the issuers of tokens, one by one or as one document. */
import type { Optional } from "./consumer-types.js";
import { CANCELLABLE, type Cancellable, json, removed, rowsIn, type Send, signalOf } from "./managing.js";
import { checkOptions } from "./options.js";
import { shaped } from "./shape.js";
import type * as Wire from "./wire.js";

export type Right = Grant["right"];

export interface Grant extends Wire.Grant {}

export interface Granted extends Wire.Granted {}

export interface GrantReason extends Wire.GrantReason {}

export interface WhyOptions extends Cancellable {
  /** For `%c`. */
  readonly clientId?: string;
  /** Those that a token would give. */
  readonly groups?: readonly string[];
}

const GRANTS = "access/grants";

export class Grants {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = send;
  }

  /** Gives a user or a `@group` rights on a filter. A grant that exists stays as it is. */
  async add(
    to: string,
    rights: Right | readonly Right[],
    filter: string,
    options: Cancellable = {},
  ): Promise<Granted> {
    const signal = signalOf("grants.add", options);
    const body = json({ to, rights: [rights].flat(), filter });
    const answer = await this.#send({ method: "POST", path: GRANTS, ...body, signal });
    return shaped<Granted>(answer, { grants: "object" });
  }

  /** Revokes a grant as it was given, and ends the subscriptions that need it. Throws `grant_not_found`. */
  async delete(
    to: string,
    rights: Right | readonly Right[],
    filter: string,
    options: Cancellable = {},
  ): Promise<void> {
    const signal = signalOf("grants.delete", options, "removes");
    const query = { to, rights: [rights].flat().join(), filter };
    return removed(this.#send({ method: "DELETE", path: GRANTS, query, signal }), "grant_not_found");
  }

  /** All grants, or those given to one user or `@group`. */
  async list(to?: string, { signal }: Cancellable = {}): Promise<Grant[]> {
    const answer = await this.#send({ method: "GET", path: GRANTS, query: { to }, signal });
    return rowsIn<Grant>(answer, "grants", { to: "string", filter: "string" });
  }

  /** Whether a user has a right, and why. `null` stands for a client without a login. */
  async why(
    user: string | null,
    right: Right,
    topic: string,
    { clientId, groups, signal }: WhyOptions = {},
  ): Promise<GrantReason> {
    const query = { user: user ?? undefined, right, topic, clientId, groups };
    const answer = await this.#send({ method: "GET", path: "access/why", query, signal });
    return shaped<GrantReason>(answer, { reason: "string", grants: "object" });
  }
}

/** For each user at each node. 0 stands for no limit. */
export interface UserLimits extends Wire.UserLimits {}

export interface ListedLimits extends Wire.ListedLimits {}

const LIMITS = "access/limits";
const NO_LIMITS: UserLimits = { connections: 0, subscriptions: 0, publishesPerSecond: 0, bytesPerSecond: 0 };

export class Limits {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = send;
  }

  /** Replaces the limits of a user, or of each member of a `@group`. A limit that is left out does not apply. */
  async set(to: string, limits: Optional<UserLimits>, options: Cancellable = {}): Promise<ListedLimits> {
    const signal = signalOf("limits.set", options);
    const given = Object.entries(limits).filter(([, limit]) => limit !== undefined);
    const body = json({ ...NO_LIMITS, ...Object.fromEntries(given) });
    const answer = await this.#send({ method: "PATCH", path: LIMITS, query: { to }, ...body, signal });
    return shaped<ListedLimits>(answer, { to: "string" });
  }

  async delete(to: string, options: Cancellable = {}): Promise<void> {
    await this.set(to, {}, { signal: signalOf("limits.delete", options, "removes") });
  }

  async list({ signal }: Cancellable = {}): Promise<ListedLimits[]> {
    const answer = await this.#send({ method: "GET", path: LIMITS, signal });
    return rowsIn<ListedLimits>(answer, "limits", { to: "string" });
  }
}

export interface IssuerSettings
  extends Pick<Wire.Issuer, "audience" | "algorithms">,
    Optional<Omit<Wire.Issuer, "name" | "audience" | "algorithms" | "keys">> {
  /** JSON Web Keys; either these or `jwksUrl`. Answers leave out shared secrets. */
  readonly keys?: readonly object[] | undefined;
}

export interface Issuer extends IssuerSettings, Pick<Wire.Issuer, "name"> {}

const ISSUERS = "access/issuers";

export class Issuers {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = send;
  }

  /** Trusts the tokens whose `iss` is `name`. Like the first user, the first issuer closes the cluster. */
  async set(name: string, settings: IssuerSettings, options: Cancellable = {}): Promise<void> {
    const signal = signalOf("issuers.set", options);
    await this.#send({ method: "PUT", path: ISSUERS, query: { name }, ...json(settings), signal });
  }

  /** Ends the logins of its tokens. Throws `issuer_not_found`. */
  async delete(name: string, options: Cancellable = {}): Promise<void> {
    const signal = signalOf("issuers.delete", options, "removes");
    const removal = this.#send({ method: "DELETE", path: ISSUERS, query: { name }, signal });
    return removed(removal, "issuer_not_found");
  }

  async list({ signal }: Cancellable = {}): Promise<Issuer[]> {
    const answer = await this.#send({ method: "GET", path: ISSUERS, signal });
    return rowsIn<Issuer>(answer, "issuers", { name: "string" });
  }
}

export interface AccessDocument extends Pick<Wire.AccessDocument, "users" | "grants"> {
  readonly limits?: readonly (Optional<UserLimits> & { readonly to: string })[];
  readonly issuers?: readonly Issuer[];
}

/** A document may have hundreds of thousands of entries. */
const DOCUMENT_MS_MAX = 120_000;

export class Access {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = send;
  }

  /** All users, grants, limits and issuers, with the hashes of passwords and without shared secrets. */
  async export({ signal }: Cancellable = {}): Promise<Required<AccessDocument>> {
    const answer = await this.#send({ method: "GET", path: "access", signal, answerMsMax: DOCUMENT_MS_MAX });
    return shaped<Required<AccessDocument>>(answer, { users: "object", grants: "object" });
  }

  /** Replaces all rules in one step, and so removes those that the document lacks. Resolves with the changes in words. */
  async apply(
    document: AccessDocument,
    options: Cancellable & { readonly dryRun?: boolean | undefined } = {},
  ): Promise<readonly string[]> {
    checkOptions("access.apply", options, { ...CANCELLABLE, dryRun: "true or false" }, "takes many");
    const { dryRun, signal } = options;
    const request = { path: "access", query: { dryRun }, signal, answerMsMax: DOCUMENT_MS_MAX };
    const answer = await this.#send({ method: "PUT", ...request, ...json(document) });
    return shaped<Wire.AccessChanges>(answer, { changes: "object" }).changes;
  }
}
