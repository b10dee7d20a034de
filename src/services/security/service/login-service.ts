/**
 * Protects a login service from client load with a cache, a rate limit on failed attempts and a concurrency
 * limit.
 */

import { createHmac, randomBytes } from "node:crypto";
import { LRUCache } from "lru-cache";
import { authenticationLimits } from "../../../base/limits/limits.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import type { Metrics } from "../../../base/runtime/metrics.ts";
import { createAuthCache } from "../auth-cache.ts";
import { AuthenticationQueue, tooManyAuthentications } from "../authentication-queue.ts";
import { GuessLimiter, sourceOf } from "../guess-limiter.ts";
import type { LoginQuestion } from "../login-question.ts";
import { allFiltersOf } from "../own-grants.ts";
import { LoginServiceClient, type LoginServiceClientOptions, type ServiceFailure } from "./client.ts";
import type { ServiceIdentity } from "./response.ts";

export interface Verdicts {
  /**
   * Checks credentials with the login service, and returns `null` if they are rejected. Throws or rejects
   * with `rate_limited`, `overloaded` or `not_ready` if a later attempt may succeed.
   */
  verdictOn(question: LoginQuestion): ServiceIdentity | null | Promise<ServiceIdentity | null>;
}

export interface LoginServiceOptions extends LoginServiceClientOptions {
  readonly cacheMs: number;
  readonly openMax: number;
  /** The memory limit for cached login service responses. */
  readonly cacheBytesMax: number;
}

interface Cached {
  readonly verdict: ServiceIdentity | null;
  /** The monotonic time at which this cache entry expires. */
  readonly untilMs: number;
}

/** The keyed hashes that identify one authentication attempt for caching and rate limiting. */
interface Attempt {
  /**
   * The key under which the login service's response is cached. It is a hash of all fields of the login
   * request, because the service may base its decision on any of them.
   */
  readonly key: string;
  /**
   * A hash of the source address, user name and secret. It omits the client id, which many devices generate
   * anew for each connection.
   */
  readonly secret: string;
  /** The rate limiting key in `guesses`: a hash of the source address and user name. */
  readonly guesser: string;
  /**
   * The limiter that counts this login if it fails, or `null` if it is exempt. Passwords and tokens have
   * separate limiters.
   */
  readonly guesses: GuessLimiter | null;
}

/** The fraction of the concurrent login service requests that one source address may use. */
const SOURCE_RATIO = 0.75;
/**
 * The maximum fraction by which a cached response's lifetime is shortened, so that the entries from one
 * connection storm do not all expire at the same time.
 */
const JITTER = 0.2;
const ENTRY_BYTES = 500;
const TEXT_BYTES = 40;

export class LoginService implements Verdicts {
  readonly #options: LoginServiceOptions;
  readonly #clock: Clock;
  readonly #client: LoginServiceClient;
  readonly #queue: AuthenticationQueue;
  readonly #cache: LRUCache<string, Cached>;
  readonly #pending = new Map<string, Promise<ServiceIdentity | null>>();
  readonly #pepper = randomBytes(32);
  /**
   * Whether the login service accepted each password or token when it was last checked. Repeating an already
   * rejected one does not count against the limit on failed logins, since it is not a new guess.
   */
  readonly #wasAccepted = createAuthCache<boolean>();
  readonly #passwords: GuessLimiter;
  readonly #tokens: GuessLimiter;
  readonly #spared = new Map(["cached", "throttled", "overloaded"].map((reason) => [reason, 0]));

  constructor(options: LoginServiceOptions) {
    const { clock, openMax, cacheBytesMax } = options;
    this.#options = options;
    this.#clock = clock;
    this.#client = new LoginServiceClient(options);
    this.#queue = new AuthenticationQueue(openMax, Math.max(1, Math.floor(SOURCE_RATIO * openMax)));
    this.#cache = new LRUCache({ maxSize: Math.floor(cacheBytesMax), sizeCalculation: bytesOf });
    this.#passwords = new GuessLimiter(clock);
    const { tokenGuessesMax: max, tokenGuessPeriodMs: periodMs } = authenticationLimits;
    this.#tokens = new GuessLimiter(clock, { max, periodMs, what: "wrong tokens" });
  }

  get trouble(): ServiceFailure | null {
    return this.#client.trouble;
  }

  verdictOn(question: LoginQuestion): ServiceIdentity | null | Promise<ServiceIdentity | null> {
    const attempt = this.#attemptOf(question);
    // Check the rate limit before the cache, or a throttled client could still tell when a guess is correct.
    this.#throttle(attempt);
    const cached = this.#cache.get(attempt.key);
    if (cached === undefined || !this.#isFresh(cached))
      return this.#pending.get(attempt.key) ?? this.#enqueue(question, attempt);
    this.#count("cached");
    return cached.verdict;
  }

  register(metrics: Pick<Metrics, "gauge" | "totals">): void {
    const client = this.#client;
    metrics.totals("login_questions", "Requests sent to the login service", "outcome", () => client.counts);
    metrics.totals(
      "login_question_seconds",
      "Seconds spent waiting for the login service",
      "outcome",
      () => client.seconds,
    );
    metrics.totals(
      "logins_unasked",
      "Authentication attempts handled without a request to the login service",
      "reason",
      () => this.#spared,
    );
    metrics.gauge(
      "login_questions_open",
      "Requests to the login service that are in flight",
      () => client.open,
    );
    metrics.gauge("login_questions_waiting", "Requests to the login service that are queued", () =>
      Math.max(0, this.#pending.size - client.open),
    );
  }

  close(): void {
    this.#client.close();
  }

  #attemptOf({ protocol, user, password, passwordBase64, token, clientId, address }: LoginQuestion): Attempt {
    const source = sourceOf(address);
    const secret = this.#fingerprint(source, user, password, passwordBase64, token);
    return {
      key: this.#fingerprint(secret, protocol, clientId, address),
      secret,
      guesser: this.#fingerprint(source, user),
      guesses: this.#guessesOf(user, password, token),
    };
  }

  #guessesOf(user: string, password: string, token: string): GuessLimiter | null {
    // Measure the secret's length without surrounding spaces or anything after a NUL, which the login service
    // may ignore. Long secrets are hard to guess, so they are allowed more failed attempts. An attacker must
    // not get that allowance by padding guesses at a short password.
    const [counted = ""] = (password || token).split("\0", 1);
    if (counted.trim().length < authenticationLimits.unguessableLength)
      return token === "" ? this.#passwords : this.#tokens;
    // Do not rate limit a token that is too long to guess and comes without a user name. Failures are counted
    // per address and user name, so all such clients behind one proxy would share a limit, which one attacker
    // could use up.
    if (user === "") return null;
    // A password this long is probably a token, so use the more lenient limit on failed tokens. Many devices
    // may share one user name, and a few with expired tokens must not lock out the rest.
    return this.#tokens;
  }

  #fingerprint(...parts: readonly (string | undefined)[]): string {
    return createHmac("sha256", this.#pepper).update(JSON.stringify(parts)).digest("base64");
  }

  /**
   * Throws `rate_limited` if there have been too many failed logins for this address and user name. A token
   * that was accepted before is exempt, so that its owner is not locked out by other clients that share the
   * same limit.
   */
  #throttle({ secret, guesser, guesses }: Attempt): void {
    if (guesses === this.#tokens && this.#wasAccepted.get(secret) === true) return;
    try {
      guesses?.check(guesser);
    } catch (error) {
      this.#count("throttled");
      throw error;
    }
  }

  #isFresh({ verdict, untilMs }: Cached): boolean {
    return untilMs > this.#clock.monotonicMs() && (verdict?.expiresAtMs || Infinity) > this.#clock.nowMs();
  }

  /**
   * Queues a request to the login service. Identical requests share its result. A request that waits too long
   * is dropped, because its client will have disconnected.
   */
  #enqueue(question: LoginQuestion, attempt: Attempt): Promise<ServiceIdentity | null> {
    const { user, password, passwordBase64 = "", token, clientId, address } = question;
    const bytes =
      2 * (user.length + password.length + passwordBase64.length + token.length + clientId.length);
    const result = new Promise<ServiceIdentity | null>((resolve, reject) => {
      let isGivenUp = false;
      const giveUp = (): void => {
        isGivenUp = true;
        this.#count("overloaded");
        this.#client.noteTrouble("it received more requests than it could handle in time");
        reject(tooManyAuthentications());
      };
      const cancel = this.#clock.after(authenticationLimits.questionWaitMs, giveUp);
      const ask = async (): Promise<void> => {
        cancel();
        if (!isGivenUp) await this.#ask(question, attempt).then(resolve, reject);
      };
      try {
        void this.#queue.run(sourceOf(address), 1, bytes, ask);
      } catch {
        cancel();
        giveUp();
      }
    }).finally(() => this.#pending.delete(attempt.key));
    this.#pending.set(attempt.key, result);
    return result;
  }

  async #ask(question: LoginQuestion, attempt: Attempt): Promise<ServiceIdentity | null> {
    const { key, secret, guesser, guesses } = attempt;
    // Check the limit on failed logins again, since other attempts may have failed while this one was queued.
    // Otherwise an attacker could bypass the limit by sending many guesses at once.
    this.#throttle(attempt);
    const verdict = await this.#client.ask(question);
    if (verdict === null && this.#wasAccepted.get(secret) !== false) guesses?.add(guesser, 1);
    this.#wasAccepted.set(secret, verdict !== null);
    const jitter = (JITTER * Buffer.from(key, "base64").readUInt8(0)) / 255;
    const forMs =
      verdict === null ? authenticationLimits.refusalCacheMs : this.#options.cacheMs * (1 - jitter);
    this.#cache.set(key, { verdict, untilMs: this.#clock.monotonicMs() + forMs });
    return verdict;
  }

  #count(reason: "cached" | "throttled" | "overloaded"): void {
    this.#spared.set(reason, (this.#spared.get(reason) ?? 0) + 1);
  }
}

function bytesOf({ verdict }: Cached): number {
  if (verdict === null) return ENTRY_BYTES;
  const { user, groups, grants } = verdict;
  const texts = [user, ...groups, ...allFiltersOf(grants)];
  return texts.reduce((bytes, text) => bytes + TEXT_BYTES + 2 * text.length, ENTRY_BYTES);
}
