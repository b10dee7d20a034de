/**
 * The user as whom one call is sent. The call keeps its first token until a node refuses it, and fails if the
 * next token provably names another user.
 */

import { JangadaError, throwAfterRenewal } from "../base/errors.ts";
import type { Callers, NamedToken, Period } from "./callers.ts";
import { type Credentials, type Token, usesCookie } from "./credentials.ts";
import { fetchToken } from "./token-function.ts";

type TokenFunction = Exclude<Token, string>;

export class Author {
  readonly callers: Callers;
  /** Whether the token function has failed for this call. */
  #hasFailed = false;
  /** The call's first token. It is `undefined` until the token function has returned one. */
  #first: NamedToken | undefined;
  #current: string | undefined;
  #state: "new" | "sent" | "refused" = "new";
  #hasLostCookie = false;
  readonly #tokenBefore: string | undefined;
  readonly #period: Period;

  constructor(callers: Callers) {
    this.callers = callers;
    this.#period = callers.period;
    this.#tokenBefore = callers.period.latest;
    const { token } = callers.credentials;
    if (typeof token !== "function") this.#first = callers.named(token);
  }

  get isIdentified(): boolean {
    return this.#first !== undefined;
  }

  /** A name that the calls of one user share, as far as their tokens show the user. */
  get user(): string {
    return this.#first?.hasSubject ? this.#first.name : this.callers.orderName;
  }

  /** What the call's first token says about its user. */
  get name(): string | undefined {
    return this.#first?.name;
  }

  /** Gets the call's first token, unless it has one. Throws `JangadaError`. */
  async identify(signal: AbortSignal | undefined): Promise<void> {
    const { callers } = this;
    const { token } = callers.credentials;
    if (this.isIdentified || typeof token !== "function") return;
    try {
      this.#current = await fetchToken(token, signal);
    } catch (failure) {
      this.#hasFailed = true;
      throw failure;
    }
    const first = callers.named(this.#current);
    const earlier = this.#earlierToken();
    if (earlier !== undefined) checkSameUser(callers.named(earlier), first);
    this.#first = first;
  }

  /** Runs `request` with the call's credentials, and once more if they are refused and can be renewed. */
  async send<Result>(
    request: (credentials: Credentials) => Promise<Result>,
    signal: AbortSignal | undefined,
  ): Promise<Result> {
    const { credentials } = this.callers;
    const { token } = credentials;
    if (this.#hasLostCookie) throw userChanged();
    if (typeof token !== "function") return request(credentials);
    await this.identify(signal);
    if (this.#state === "refused") await this.#renew(token, signal);
    const isRetry = this.#state === "sent";
    const sent = this.#current;
    this.#state = "sent";
    try {
      return await request({ ...credentials, token: sent });
    } catch (failure) {
      // On a retry, a 403 counts as a refusal too, because the user may have got more permissions meanwhile.
      const status = failure instanceof JangadaError ? failure.status : undefined;
      if (status !== 401 && !(status === 403 && isRetry)) throw failure;
      signal?.throwIfAborted();
      await this.#renew(token, signal);
      if (this.#current === sent) throw failure;
      return request({ ...credentials, token: this.#current }).catch(throwAfterRenewal);
    }
  }

  /** Makes the call's further attempts fail if they would be sent with the next user's session cookie. */
  onCookieChange(): void {
    this.#hasLostCookie = usesCookie(this.callers.credentials);
  }

  /**
   * Returns whether two calls can share a request. The same user is not enough, because a message with a forged
   * token would be stored under a valid one.
   */
  hasSameToken(other: Author): boolean {
    const isEqual = this.#first?.text === other.#first?.text && this.hasSameName(other);
    return isEqual && !this.callers.mayFetchAddCredentials;
  }

  hasSameName(other: Author): boolean {
    return this.name === other.name && this.#hasLostCookie === other.#hasLostCookie;
  }

  /** Replaces a refused token, if the function has another. Throws `JangadaError`. */
  async #renew(token: TokenFunction, signal: AbortSignal | undefined): Promise<void> {
    this.#state = "refused";
    const next = await fetchToken(() => token({ isRefused: true }), signal);
    checkSameUser(this.#first, this.callers.named(next));
    this.#state = "sent";
    // After a logout the function may return no token, with which the call would be stored as anonymous.
    if (next) this.#current = next;
  }

  /** Returns a token of the user that the call began with, if its own first token may be too late to show that. */
  #earlierToken(): string | undefined {
    const { callers } = this;
    const period = this.#period;
    if (callers.isView) return period.first;
    if (!callers.haveOneUser) return undefined;
    const known = this.#tokenBefore ?? period.first;
    if (period !== callers.period) return known ?? period.before ?? period.late;
    return this.#hasFailed ? known : undefined;
  }
}

function checkSameUser(earlier: NamedToken | undefined, later: NamedToken): void {
  if (earlier?.hasSubject && later.hasSubject && earlier.name !== later.name) throw userChanged();
}

function userChanged(): JangadaError {
  return new JangadaError(
    "user_changed",
    "the user has changed since the call began, so it is not sent as the new one: await calls before a logout",
  );
}
