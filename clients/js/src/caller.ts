/**
 * Finds out which user makes a write. A server may use one client for many users, with a `token` or `fetch`
 * function that reads the current user from `AsyncLocalStorage`.
 */
import { FIRST_WAIT_MS_MAX } from "./ask.js";
import { type Credentials, type Token, usesCookie } from "./credentials.js";
import { RESPONSE_MS_MAX } from "./exchange.js";
import { OpaqueTokens, type QueuedWrite } from "./opaque-tokens.js";
import { page } from "./page.js";
import { fullJitterMs, pause } from "./retry.js";
import { isPermanent } from "./thrown-status.js";

/** The user of a write whose token function is still running. */
export const PENDING = Symbol("pending");
/** The user of a write whose token function has failed. */
export const NOBODY = Symbol("nobody");
/** The user of a write whose credentials the client cannot see or compare. */
export const UNKNOWN = Symbol("unknown");
export type User = string | typeof PENDING | typeof NOBODY | typeof UNKNOWN;

const ONLY_USER = "";

export interface Caller {
  /** The first attempt uses the token that identified the user. Retries call the token function again. */
  readonly credentials: Credentials;
  /**
   * Publishes share a request only if this is equal. The same user is not enough: the client cannot verify a
   * token, so a message with a forged or expired one would be stored under a valid one.
   */
  readonly batchKey: string | symbol;
}

/** The part of a write that `Callers` uses. */
interface Unidentified extends QueuedWrite {
  readonly isOver: boolean;
  setUser(user: User): void;
}

type TokenFunction = Exclude<Token, string>;

export class Callers {
  readonly #credentials: Credentials;
  /** The writes that are waiting to call a failed token function again. */
  readonly #retries = new Set<(hasRecovered: boolean) => void>();
  readonly #opaqueTokens: OpaqueTokens;

  /** `onRefresh` is called when a user has a new token, so that its unfinished writes can be reassigned. */
  constructor(credentials: Credentials, onRefresh: (old: User, current: User) => void) {
    this.#opaqueTokens = new OpaqueTokens(onRefresh);
    this.#credentials = credentials;
  }

  /**
   * Sets a write's user. A failing token function is retried for `timeoutMs`, unless its error is
   * permanent. Its last failure is left for the write's request to report. Never rejects.
   */
  async identify(write: Unidentified, signal: AbortSignal | undefined, timeoutMs: number): Promise<Caller> {
    const credentials = this.#credentials;
    const { token } = credentials;
    // A page has one user, whatever its credentials are.
    const setUser = (user: User): void => write.setUser(page.document === undefined ? user : ONLY_USER);
    if (typeof token !== "function") {
      const mayFetchAddCredentials = credentials.fetch !== undefined && usesCookie(credentials);
      setUser(mayFetchAddCredentials ? UNKNOWN : ONLY_USER);
      return { credentials, batchKey: mayFetchAddCredentials ? Symbol() : ONLY_USER };
    }
    const endsAtMs = performance.now() + timeoutMs;
    let wasWoken = false;
    for (let attempt = 1; ; attempt += 1) {
      setUser(PENDING);
      const result = callWithTimeout(token, signal);
      const unused = [result];
      const own: Credentials = { ...credentials, token: (last) => unused.pop() ?? token(last) };
      let isFinal = false;
      const text = await result.then(String, (thrown: unknown) => {
        isFinal = isPermanent(thrown);
        return undefined;
      });
      if (text !== undefined) {
        for (const retry of this.#retries) retry(attempt > 1);
        setUser(subjectOf(text) ?? (await this.#userOfOpaque(text, write, token, signal)));
        return { credentials: own, batchKey: text };
      }
      setUser(NOBODY);
      const waitMs = fullJitterMs(attempt, FIRST_WAIT_MS_MAX);
      const canRetry = !isFinal && performance.now() + waitMs < endsAtMs;
      if (canRetry)
        await this.#backOff(waitMs, signal, wasWoken, () => {
          wasWoken = true;
          setUser(PENDING);
        });
      if (!canRetry || signal?.aborted || write.isOver) return { credentials: own, batchKey: Symbol() };
    }
  }

  /**
   * Waits before a retry, but only until another write gets a token. The function may work again, and that
   * write must not overtake its user's earlier ones. If that was tried in vain, the failure concerns one user,
   * so only a write that had failed too ends the wait.
   */
  async #backOff(
    ms: number,
    signal: AbortSignal | undefined,
    wasWoken: boolean,
    onWake: () => void,
  ): Promise<void> {
    let retry = (_hasRecovered: boolean): void => undefined;
    const woken = new Promise<void>((resolve) => {
      retry = (hasRecovered) => {
        if (wasWoken && !hasRecovered) return;
        this.#retries.delete(retry);
        onWake();
        resolve();
      };
    });
    this.#retries.add(retry);
    await pause(ms, signal, woken);
    this.#retries.delete(retry);
  }

  async #userOfOpaque(
    text: string,
    write: Unidentified,
    token: TokenFunction,
    signal: AbortSignal | undefined,
  ): Promise<User> {
    const ask = (): Promise<string | undefined> =>
      callWithTimeout(token, signal).then(String, () => undefined);
    return (await this.#opaqueTokens.identifies(text, write, ask)) ? text : UNKNOWN;
  }
}

function callWithTimeout(token: TokenFunction, signal: AbortSignal | undefined): Promise<string> {
  return Promise.resolve().then(() => {
    const result = token();
    if (typeof result === "string") return result;
    return new Promise<string>((resolve, reject) => {
      const settled = Promise.resolve(result).then(resolve, reject);
      void pause(RESPONSE_MS_MAX, signal, settled).then(() => reject("the function timed out"));
    });
  });
}

/**
 * Returns a JWT's issuer and subject, or `undefined` for any other token. Without a subject, another claim
 * names the user, so all claims count except those that change with every token.
 */
function subjectOf(token: string): string | undefined {
  const [, payload, signature] = token.split(".");
  if (payload === undefined || signature === undefined) return undefined;
  try {
    const claims: Record<string, unknown> = JSON.parse(atob(payload.replace(/-/g, "+").replace(/_/g, "/")));
    const { iss, sub } = claims;
    return JSON.stringify(sub === undefined ? { ...claims, iat: 0, nbf: 0, exp: 0, jti: 0 } : [iss, sub]);
  } catch {
    return undefined;
  }
}
