/** Stands between the clients and a login service, and spares it: a cache, a throttle on guesses, and a bound on open questions. */

import { createHmac, randomBytes } from "node:crypto";
import { LRUCache } from "lru-cache";
import { loginLimits } from "../../../base/limits/limits.js";
import type { Clock } from "../../../base/runtime/clock.js";
import type { Metrics } from "../../../base/runtime/metrics.js";
import { createAuthCache } from "../auth-cache.js";
import { Guesses, sourceOf } from "../guesses.js";
import type { LoginQuestion } from "../login-question.js";
import { LoginQueue, tooManyLogins } from "../login-queue.js";
import type { Accepted } from "./answer.js";
import { Asker, type AskerOptions, type ServiceTrouble } from "./asker.js";

export interface Verdicts {
  /** `null` for a refusal. Throws or rejects with `rate_limited`, `overloaded` or `not_ready` where a later attempt may succeed. */
  verdictOn(question: LoginQuestion): Accepted | null | Promise<Accepted | null>;
}

export interface LoginServiceOptions extends AskerOptions {
  readonly cacheMs: number;
  readonly openMax: number;
  /** The memory of the cache. */
  readonly cacheBytesMax: number;
}

interface Cached {
  readonly verdict: Accepted | null;
  /** By the monotonic clock. */
  readonly untilMs: number;
}

/** The fingerprints of one question. */
interface Attempt {
  /** Of all its fields, because the service may decide by any. */
  readonly key: string;
  /** Of source, name and secret. Many devices draw a new client id each time. */
  readonly secret: string;
  /** The key in `guesses`. */
  readonly guesser: string;
  /** `null` for a secret that is not throttled. */
  readonly guesses: Guesses | null;
}

/** One source leaves a quarter of the open questions to the others. */
const SOURCE_SHARE = 0.75;
/** Answers are cached for up to this part less, so that the clients of one wave do not all come back in another. */
const JITTER = 0.2;
const ENTRY_BYTES = 500;
const TEXT_BYTES = 40;

export class LoginService implements Verdicts {
  readonly #options: LoginServiceOptions;
  readonly #clock: Clock;
  readonly #asker: Asker;
  readonly #queue: LoginQueue;
  readonly #cache: LRUCache<string, Cached>;
  readonly #pending = new Map<string, Promise<Accepted | null>>();
  readonly #pepper = randomBytes(32);
  /** Whether a secret was accepted the last time. A device that repeats an outdated one is not guessing. */
  readonly #wasRight = createAuthCache<boolean>();
  readonly #passwords: Guesses;
  readonly #tokens: Guesses;
  readonly #spared = new Map(["cached", "throttled", "overloaded"].map((reason) => [reason, 0]));

  constructor(options: LoginServiceOptions) {
    const { clock, openMax, cacheBytesMax } = options;
    this.#options = options;
    this.#clock = clock;
    this.#asker = new Asker(options);
    this.#queue = new LoginQueue(openMax, Math.max(1, Math.floor(SOURCE_SHARE * openMax)));
    this.#cache = new LRUCache({ maxSize: Math.floor(cacheBytesMax), sizeCalculation: bytesOf });
    this.#passwords = new Guesses(clock);
    const { tokenGuessesMax: max, tokenGuessPeriodMs: periodMs } = loginLimits;
    this.#tokens = new Guesses(clock, { max, periodMs, what: "wrong tokens" });
  }

  get trouble(): ServiceTrouble | null {
    return this.#asker.trouble;
  }

  verdictOn(question: LoginQuestion): Accepted | null | Promise<Accepted | null> {
    const attempt = this.#attemptOf(question);
    // Before the cache, or a throttled client could still tell a right guess from a wrong one.
    this.#throttle(attempt);
    const cached = this.#cache.get(attempt.key);
    if (cached === undefined || !this.#isFresh(cached))
      return this.#pending.get(attempt.key) ?? this.#enqueue(question, attempt);
    this.#count("cached");
    return cached.verdict;
  }

  register(metrics: Pick<Metrics, "gauge" | "totals">): void {
    const asker = this.#asker;
    metrics.totals("login_questions", "Questions to the login service", "outcome", () => asker.counts);
    metrics.totals("login_question_seconds", "The login service's time", "outcome", () => asker.seconds);
    metrics.totals(
      "logins_unasked",
      "Logins that the service was not asked about",
      "reason",
      () => this.#spared,
    );
    metrics.gauge("login_questions_open", "Questions that the login service is answering", () => asker.open);
    metrics.gauge("login_questions_waiting", "Questions that wait for their turn", () =>
      Math.max(0, this.#pending.size - asker.open),
    );
  }

  close(): void {
    this.#asker.close();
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

  #guessesOf(user: string, password: string, token: string): Guesses | null {
    // Databases ignore spaces at the end, and hashes what follows a NUL, so such padding makes no secret longer.
    const [counted = ""] = (password || token).split("\0", 1);
    if (counted.trim().length < loginLimits.unguessableLength)
      return token === "" ? this.#passwords : this.#tokens;
    // Without a name, a stranger behind the same proxy could use up the guesses of all its clients.
    if (user === "") return null;
    // A fleet may share one name and send its tokens as passwords, and some expired ones must not lock out the rest.
    return this.#tokens;
  }

  #fingerprint(...parts: readonly (string | undefined)[]): string {
    return createHmac("sha256", this.#pepper).update(JSON.stringify(parts)).digest("base64");
  }

  /** Many clients share the guesses of tokens, so one that was right before passes: its neighbours must not lock it out. */
  #throttle({ secret, guesser, guesses }: Attempt): void {
    if (guesses === this.#tokens && this.#wasRight.get(secret) === true) return;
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

  /** One answer for all equal questions. One that has waited too long is not asked any more, because its client has left. */
  #enqueue(question: LoginQuestion, attempt: Attempt): Promise<Accepted | null> {
    const { user, password, passwordBase64 = "", token, clientId, address } = question;
    const bytes =
      2 * (user.length + password.length + passwordBase64.length + token.length + clientId.length);
    const answer = new Promise<Accepted | null>((resolve, reject) => {
      let isGivenUp = false;
      const giveUp = (): void => {
        isGivenUp = true;
        this.#count("overloaded");
        this.#asker.noteTrouble("more logins came than it could answer in time");
        reject(tooManyLogins());
      };
      const cancel = this.#clock.after(loginLimits.questionWaitMs, giveUp);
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
    this.#pending.set(attempt.key, answer);
    return answer;
  }

  async #ask(question: LoginQuestion, attempt: Attempt): Promise<Accepted | null> {
    const { key, secret, guesser, guesses } = attempt;
    // Again, or guesses that were sent together would all be tried.
    this.#throttle(attempt);
    const verdict = await this.#asker.ask(question);
    if (verdict === null && this.#wasRight.get(secret) !== false) guesses?.add(guesser, 1);
    this.#wasRight.set(secret, verdict !== null);
    const jitter = (JITTER * Buffer.from(key, "base64").readUInt8(0)) / 255;
    const forMs = verdict === null ? loginLimits.refusalCacheMs : this.#options.cacheMs * (1 - jitter);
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
  const texts = [user, ...groups, ...grants.read, ...grants.write];
  return texts.reduce((bytes, text) => bytes + TEXT_BYTES + 2 * text.length, ENTRY_BYTES);
}
