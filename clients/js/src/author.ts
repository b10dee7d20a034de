/**
 * The user as whom one call is sent. The call keeps its first token until a node refuses it, and fails if the
 * next token provably names another user.
 */
import type { Callers, NamedToken, Recheck } from "./callers.js";
import { type Credentials, type Token, usesCookie } from "./credentials.js";
import { JangadaError } from "./errors.js";
import { fetchToken } from "./token-function.js";

type TokenFunction = Exclude<Token, string>;

export class Author {
  readonly callers: Callers;
  /** Whether the token function has failed for this call. */
  hasFailed = false;
  /** The call's first token. It is `undefined` until the token function has returned one. */
  #first: NamedToken | undefined;
  #current: string | undefined;
  #state: "new" | "sent" | "refused" = "new";
  #hasLostCookie = false;
  readonly #isOnlyUser: boolean;
  readonly #tokenBefore: string | undefined;
  readonly #reauthenticationsBefore: number;
  /** Calls the token function again. Only this call may use it, because the result depends on the async context. */
  #recheck: (() => Promise<Recheck>) | undefined;
  /** The same for other calls to use. */
  #recheckOnce: (() => Promise<Recheck>) | undefined;
  #comparison: Promise<void> | undefined;

  constructor(callers: Callers) {
    this.callers = callers;
    this.#isOnlyUser = callers.haveOneUser;
    this.#tokenBefore = callers.knownToken;
    this.#reauthenticationsBefore = callers.reauthentications;
    const { token } = callers.credentials;
    if (typeof token !== "function") this.#first = callers.named(token);
  }

  get isIdentified(): boolean {
    return this.#first !== undefined;
  }

  /** Whether the call's token tells its user from other users of the same client. */
  get isToldApart(): boolean {
    return !this.#isOnlyUser && this.#first !== undefined && this.callers.tellsUser(this.#first);
  }

  /** The name that the call shares with those that it is ordered with, once it has a token. */
  get user(): string {
    return (this.isToldApart ? this.name : undefined) ?? this.callers.orderName;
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
      this.hasFailed = true;
      throw failure;
    }
    const first = callers.named(this.#current);
    // The user may have changed while the call had no token. It then began with the user of the token before.
    const isLate = this.hasFailed || callers.reauthentications !== this.#reauthenticationsBefore;
    if (callers.isView || (isLate && this.#isOnlyUser))
      checkSameUser(callers.named(this.#tokenBefore), first);
    this.#first = first;
    if (first.hasSubject || !callers.canLearn) return;
    this.#recheck = async () => [first, callers.named(await fetchToken(token, signal))];
    this.#recheckOnce = inThisContext(this.#recheck);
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
    this.#state = "sent";
    try {
      return await request({ ...credentials, token: this.#current });
    } catch (failure) {
      // On a retry, a 403 counts as a refusal too, because the user may have got more permissions meanwhile.
      const status = failure instanceof JangadaError ? failure.status : undefined;
      if (status !== 401 && !(status === 403 && isRetry)) throw failure;
      if (!(await this.#renew(token, signal))) throw failure;
      return request({ ...credentials, token: this.#current });
    }
  }

  /** Makes the call's further attempts fail if they would be sent with the next user's session cookie. */
  onCookieChange(): void {
    this.#hasLostCookie = usesCookie(this.callers.credentials);
  }

  /** Returns whether two calls with the same `orderName` may be the same user's. */
  mayBeSameAs(other: Author): boolean {
    if (!this.isIdentified || !other.isIdentified || this.name === other.name) return true;
    return !this.isToldApart && !other.isToldApart;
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

  /**
   * Finds out whether this call and a later one have different tokens because their users differ. Tokens without
   * a subject do not show that. It must be called in the later call's async context. Returns `undefined` if there is nothing to find out.
   */
  compareWith(later: Author): Promise<void> | undefined {
    const { callers } = this;
    if (this.#recheckOnce === undefined || later.#recheck === undefined) return undefined;
    if (!callers.canLearn || later.hasSameName(this)) return undefined;
    this.#comparison ??= Promise.all([this.#recheckOnce(), later.#recheck()])
      .then((rechecks) => callers.learn(...rechecks))
      // A failing token function teaches nothing, and the calls keep their order.
      .catch(() => undefined)
      .finally(() => {
        this.#recheckOnce = undefined;
      });
    return this.#comparison;
  }

  /** Replaces a refused token, and returns whether there is another one to try. Throws `JangadaError`. */
  async #renew(token: TokenFunction, signal: AbortSignal | undefined): Promise<boolean> {
    this.#state = "refused";
    const next = await fetchToken(() => token({ isRefused: true }), signal);
    checkSameUser(this.#first, this.callers.named(next));
    this.#state = "sent";
    // After a logout the function may return no token, with which the call would be stored as anonymous.
    if (!next || next === this.#current) return false;
    this.#current = next;
    return true;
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

/** Returns a function that runs `task` once, in the async context of this call, which a promise preserves. */
function inThisContext<Result>(task: () => Promise<Result>): () => Promise<Result> {
  let start: () => void;
  const result = new Promise<void>((resolve) => {
    start = resolve;
  }).then(task);
  return () => {
    start();
    return result;
  };
}
