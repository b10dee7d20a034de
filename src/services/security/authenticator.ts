/**
 * Authenticates clients: recognizes passwords, tokens, certificates, cookies and the local admin secret, and
 * resolves each to an identity. `Gate` then decides whether that identity is allowed in.
 */

import { ANONYMOUS_IDENTITY, type Identity, LOCAL_IDENTITY } from "../../base/access/model.ts";
import type { AccessRules } from "../../base/access/rules.ts";
import { JangadaError } from "../../base/errors.ts";
import { authenticationLimits } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { Metrics } from "../../base/runtime/metrics.ts";
import { isSameSecret } from "../../base/runtime/same-secret.ts";
import { certificateIdentity } from "./client-certificate.ts";
import { readCookie, writeCookie } from "./cookies.ts";
import type { Authenticator, Credentials, KeyFailure, TokenListener, Withdrawals } from "./credentials.ts";
import { GroupDigests } from "./group-digests.ts";
import { HashThread } from "./hash-thread.ts";
import { LOCAL_SECRET_PREFIX } from "./local-secret.ts";
import type { LoginQuestion } from "./login-question.ts";
import { loginRequestOf } from "./login-request.ts";
import { PasswordChecker, type Passwords } from "./password-checker.ts";
import { TICKET_PREFIX } from "./tickets.ts";
import { readToken, TokenChecker } from "./token-checker.ts";

export interface AuthenticatorOptions {
  readonly rules: () => AccessRules;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly localSecret: string;
  readonly metrics?: Pick<Metrics, "totals">;
  /**
   * Overrides password verification. A worker process uses this to delegate the check to its node's main
   * process.
   */
  readonly passwords?: Pick<Passwords, "fits"> | undefined;
  /**
   * The external login service, if one is configured. `logIn` returns `null` if it rejects the credentials.
   */
  readonly service?:
    | { logIn(question: LoginQuestion): Identity | null | Promise<Identity | null> }
    | undefined;
}

export interface OwnAuthenticator extends Authenticator {
  readonly passwords: Pick<Passwords, "fits">;
  close(): void;
}

/**
 * Matches a JWT sent as a password. A base64url-encoded JSON object starts with "e". Trailing whitespace is
 * allowed because a token read from a file often ends with a newline.
 */
const TOKEN_AS_PASSWORD = /^(?:[Bb]earer )?(e[\w=-]+\.[\w=-]+\.[\w=-]*)\s*$/;

const WRONG_PASSWORD = "the name or the password is wrong";

/** Returns whether a password looks like a JWT or the local admin secret, which need no user name. */
export function needsNoName(password: Uint8Array): boolean {
  const text = Buffer.from(password).toString("latin1");
  return text.startsWith(LOCAL_SECRET_PREFIX) || TOKEN_AS_PASSWORD.test(text);
}

export function createAuthenticator(options: AuthenticatorOptions): OwnAuthenticator {
  return new NodeAuthenticator(options);
}

class NodeAuthenticator implements OwnAuthenticator {
  readonly passwords: Pick<Passwords, "fits">;
  readonly #rules: () => AccessRules;
  readonly #clock: Clock;
  readonly #localSecret: Buffer;
  readonly #thread: HashThread;
  readonly #checker: PasswordChecker;
  readonly #tokens: TokenChecker;
  readonly #groups: GroupDigests;
  readonly #service: AuthenticatorOptions["service"];

  constructor({ rules, clock, logger, localSecret, metrics, passwords, service }: AuthenticatorOptions) {
    this.#service = service;
    this.#rules = rules;
    this.#clock = clock;
    this.#localSecret = Buffer.from(localSecret);
    this.#thread = new HashThread(clock, logger);
    this.#checker = new PasswordChecker(this.#thread, clock);
    this.passwords = passwords ?? this.#checker;
    this.#tokens = new TokenChecker(rules, clock, logger);
    this.#groups = new GroupDigests(rules);
    if (metrics !== undefined) this.#tokens.register(metrics);
  }

  get hasService(): boolean {
    return this.#service !== undefined;
  }

  get withdrawals(): Withdrawals {
    return this.#tokens;
  }

  keyFailures(): Promise<KeyFailure[]> {
    return this.#tokens.keyFailures();
  }

  onToken(listener: TokenListener): void {
    this.#tokens.onToken = listener;
  }

  verify(credentials: Credentials, address: string): Identity | Promise<Identity> {
    if (credentials.kind === "password") return this.#byPassword(credentials, address);
    if (credentials.kind === "cookie") {
      const identity = this.#byCookie(credentials.value);
      return this.#tokens.lookUpKey(identity)?.then(() => identity) ?? identity;
    }
    if (credentials.kind === "certificate")
      return certificateIdentity(credentials, this.#rules(), this.#clock.nowMs());
    const token = credentials.token.trim();
    if (isSameSecret(Buffer.from(token), this.#localSecret)) return LOCAL_IDENTITY;
    return (
      this.#tokens.logIn(token, address) ??
      this.#byService({ kind: "bearer", token }, address, "the token is not accepted") ??
      refuse(token, "the bearer token is not a signed JWT; send a password with HTTP Basic")
    );
  }

  hash(password: Uint8Array): Promise<string> {
    return this.#checker.hash(password);
  }

  cookieOf(identity: Identity): { readonly value: string; readonly expiresAtMs: number } {
    const rules = this.#rules();
    const { key } = rules;
    if (key === "")
      throw new JangadaError(
        "invalid_request",
        "there are no cookies before the first user: jangada user add admin",
      );
    const latestMs = this.#clock.nowMs() + authenticationLimits.cookieMs;
    const expiresAtMs = Math.min(identity.expiresAtMs || latestMs, latestMs);
    // A login cookie records a `revision` of the access rules, and a logout can revoke the user's cookies
    // with older revisions. So give the new cookie the current revision, unless this login is already revoked
    // and must stay so.
    const revision = rules.admits(identity) ? rules.revision : identity.revision;
    const value = writeCookie({ ...identity, revision, expiresAtMs }, key);
    if (value.length <= authenticationLimits.cookieBytesMax) return { value, expiresAtMs };
    throw new JangadaError("invalid_request", whyNoCookie(identity));
  }

  close(): void {
    this.#thread.close();
    this.#tokens.close();
  }

  #byPassword(
    credentials: Extract<Credentials, { kind: "password" }>,
    address: string,
  ): Identity | Promise<Identity> {
    const { user, password } = credentials;
    if (isSameSecret(password, this.#localSecret)) return LOCAL_IDENTITY;
    const text = Buffer.from(password).toString("latin1");
    const token = TOKEN_AS_PASSWORD.exec(text)?.[1];
    const byToken = token === undefined ? null : this.#tokens.logIn(token, address);
    if (byToken !== null) return byToken;
    const rules = this.#rules();
    // Never ask the login service about a user who has a local password. That password must not leave the
    // node, and the service must not be able to authenticate anyone under that name.
    const byService = rules.user(user)?.password
      ? null
      : this.#byService(credentials, address, WRONG_PASSWORD);
    if (byService !== null) return byService;
    const identity: Identity = { ...ANONYMOUS_IDENTITY, by: "password", user, revision: rules.revision };
    const toIdentity = (isCorrect: boolean): Identity =>
      isCorrect ? identity : refuse(token ?? text, WRONG_PASSWORD);
    const verdict = this.passwords.fits(user, rules.user(user)?.password ?? "", password, address);
    return typeof verdict === "boolean" ? toIdentity(verdict) : verdict.then(toIdentity);
  }

  /**
   * Authenticates a client through the external login service. Returns `null` if there is no such service, or
   * if the credentials must not be sent to it. That applies to secrets that the broker issued itself (admin
   * secrets and tickets), even expired ones.
   */
  #byService(
    credentials: Parameters<typeof loginRequestOf>[0],
    address: string,
    refusal: string,
  ): Identity | Promise<Identity> | null {
    if (this.#service === undefined) return null;
    const question = loginRequestOf(credentials, address);
    const secret = question.password || question.token;
    if (secret === "" || secret.startsWith(LOCAL_SECRET_PREFIX) || secret.startsWith(TICKET_PREFIX))
      return null;
    const toIdentity = (identity: Identity | null): Identity => {
      if (identity === null) throw new JangadaError("login_failed", refusal);
      return identity;
    };
    const identity = this.#service.logIn(question);
    return identity instanceof Promise ? identity.then(toIdentity) : toIdentity(identity);
  }

  #byCookie(value: string): Identity {
    const identity = readCookie(value, this.#rules().key, this.#groups);
    if (identity !== null && identity.expiresAtMs > this.#clock.nowMs()) return identity;
    throw new JangadaError(
      "login_failed",
      "the cookie has expired or is not from this cluster; log in again",
    );
  }
}

/** Explains that an identity is too large for a cookie, and how to make it smaller. */
function whyNoCookie({ by, grants }: Identity): string {
  if (by === "service")
    return "the identity has too many grants or groups for a cookie, which holds about 2,500 bytes of filters, counted once for each permission; let the login service respond with wildcards or groups, or use Authorization and tickets";
  return grants === undefined
    ? "the token has too many groups for a cookie, which holds about 300; send it in Authorization, or issue it with fewer"
    : "the token has too many grants or groups for a cookie, which holds about 2,500 bytes of filters, counted once for each permission; send it in Authorization, or use wildcards in its grants claim";
}

/**
 * Throws `login_failed`. The message depends only on the secret's format, so it does not reveal which users
 * exist.
 */
function refuse(secret: string, otherwise: string): never {
  if (secret.startsWith(LOCAL_SECRET_PREFIX)) {
    throw new JangadaError(
      "login_failed",
      "the local secret is of another node or an earlier start; use this node's data directory",
    );
  }
  if (secret.startsWith(TICKET_PREFIX))
    throw new JangadaError(
      "login_failed",
      "a ticket is not a password or token: it opens only the stream for which it was made",
    );
  const unknownIssuer = 'the token names no known issuer: its "iss" must equal a name in `jangada issuer ls`';
  throw new JangadaError("login_failed", readToken(secret) === null ? otherwise : unknownIssuer);
}
