/** Decides whether a password fits a hash. Verdicts are remembered, so a slow hash is computed once for each password. */
import { createHash, randomBytes, timingSafeEqual } from "node:crypto";
import { JangadaError } from "../../base/errors.js";
import { loginLimits } from "../../base/limits/limits.js";
import type { Clock } from "../../base/runtime/clock.js";
import { createAuthCache } from "./auth-cache.js";
import { Guesses, sourceOf } from "./guesses.js";
import type { HashThread } from "./hash-thread.js";
import { LoginQueue, tooManyLogins } from "./login-queue.js";
import {
  chosenHash,
  costMsOf,
  nativeDigest,
  type PasswordHash,
  parseHash,
  type Recipe,
} from "./passwords.js";

/** The work that the thread is given ahead, so that it does not wait for the event loop between cheap hashes. */
const AHEAD_MS = 50;
/** For a longer name the throttle stores a fingerprint. */
const PLAIN_NAME_LENGTH_MAX = 64;

interface Attempt {
  readonly hash: string;
  /** Covers name, hash and password together. */
  readonly fingerprint: string;
  /** The key of name and source in `Guesses`. */
  readonly guesser: string;
  readonly user: string;
}

export type Passwords = Pick<PasswordChecker, "fits" | "hash">;

export class PasswordChecker {
  readonly #thread: Pick<HashThread, "digest">;
  readonly #clock: Clock;
  readonly #guesses: Guesses;
  readonly #queue = new LoginQueue(AHEAD_MS);
  /** Clients cannot compute a fingerprint without it, so the time that comparing two takes tells them nothing. */
  readonly #pepper = randomBytes(16).toString("hex");
  /** By user. */
  readonly #right = createAuthCache<Attempt>();
  /** By fingerprint. A device that repeats an outdated password is not guessing, and must not lock out others of its name. */
  readonly #wrong = createAuthCache<true>();
  readonly #pending = new Map<string, Promise<boolean>>();

  constructor(thread: Pick<HashThread, "digest">, clock: Clock) {
    this.#thread = thread;
    this.#clock = clock;
    this.#guesses = new Guesses(clock);
  }

  /** `hash` is "" for a name without a password, which is throttled like any other. Throws `rate_limited`, `overloaded` or `not_ready`. */
  fits(user: string, hash: string, given: Uint8Array, address: string): boolean | Promise<boolean> {
    const password = hashedPart(hash, given);
    if (password.length === 0) return false;
    if (isGeneratedPassword(hash, password)) return true;
    const fingerprint = this.#fingerprint(user, hash, password);
    if (this.#wrong.get(fingerprint)) return false;
    const source = sourceOf(address);
    const guesser = `${source} ${user.length > PLAIN_NAME_LENGTH_MAX ? this.#fingerprint(user, "", "") : user}`;
    // Before the remembered password, or a throttled client could still tell a right guess from a wrong one.
    this.#guesses.check(guesser);
    const right = this.#right.get(user);
    if (right?.fingerprint === fingerprint) return true;
    const pending = this.#pending.get(fingerprint);
    if (pending !== undefined) return pending;

    const attempt = { user, hash, fingerprint, guesser };
    // Once the right password is known, any other is wrong without a hash.
    const parsed = right?.hash === hash ? null : parseHash(hash);
    if (parsed === null || costMsOf(parsed.recipe) === 0) {
      this.#guesses.add(guesser, 1);
      return this.#remember(attempt, fitsAtOnce(parsed, password));
    }
    const digest = this.#digest(source, parsed.recipe, password);
    // Counted before the verdict, or guesses that are sent together would all be tried.
    this.#guesses.add(guesser, 1);
    return this.#share(
      fingerprint,
      digest.then((bytes) => this.#remember(attempt, timingSafeEqual(bytes, parsed.digest))),
    );
  }

  async hash(password: Uint8Array): Promise<string> {
    if (password.length === 0 || password.length > loginLimits.passwordBytesMax) {
      throw new JangadaError("invalid_request", `a password has 1 to ${loginLimits.passwordBytesMax} bytes`);
    }
    return await chosenHash((recipe) => this.#digest("administrators", recipe, password));
  }

  #fingerprint(user: string, hash: string, password: Uint8Array | string): string {
    return createHash("sha256")
      .update(JSON.stringify([this.#pepper, user, hash]))
      .update(password)
      .digest("base64");
  }

  #remember(attempt: Attempt, isRight: boolean): boolean {
    if (isRight) {
      this.#right.set(attempt.user, attempt);
      this.#guesses.add(attempt.guesser, -1);
    } else this.#wrong.set(attempt.fingerprint, true);
    return isRight;
  }

  #digest(source: string, recipe: Recipe, password: Uint8Array): Promise<Uint8Array> {
    // Copies: a view would keep its whole buffer alive, and send all of it to the thread.
    const job = {
      recipe: { ...recipe, salt: new Uint8Array(recipe.salt) },
      password: new Uint8Array(password),
    };
    return this.#queue.run(source, Math.ceil(costMsOf(recipe)), password.length, () =>
      this.#thread.digest(job),
    );
  }

  /** One answer for all equal attempts. After its deadline they are refused at once, until the verdict is there. */
  #share(fingerprint: string, verdict: Promise<boolean>): Promise<boolean> {
    const answer = new Promise<boolean>((resolve, reject) => {
      const cancel = this.#clock.after(loginLimits.hashWaitMs, () => reject(tooManyLogins()));
      const forget = (): void => {
        cancel();
        this.#pending.delete(fingerprint);
      };
      verdict.finally(forget).then(resolve, reject);
    });
    this.#pending.set(fingerprint, answer);
    return answer;
  }
}

/** True for the right one only. A generated password cannot be guessed, so the throttle never holds it back. */
export function isGeneratedPassword(hash: string, password: Uint8Array): boolean {
  return hash.startsWith("$sha256$") && fitsAtOnce(parseHash(hash), password);
}

/**
 * mosquitto reads a password up to its first NUL, which some firmware sends along. PBKDF2 ignores NULs at the end anyway, so without the cut
 * two passwords would fit, and the one that is remembered would lock out the other.
 */
function hashedPart(hash: string, password: Uint8Array): Uint8Array {
  const end = hash.startsWith("$6$") || hash.startsWith("$7$") ? password.indexOf(0) : -1;
  return end === -1 ? password : password.subarray(0, end);
}

function fitsAtOnce(hash: PasswordHash | null, password: Uint8Array): boolean {
  if (hash === null || hash.recipe.scheme === "argon2id") return false;
  return timingSafeEqual(nativeDigest(hash.recipe, password), hash.digest);
}
