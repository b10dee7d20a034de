/**
 * Verifies passwords against their hashes. Results are cached, so a slow hash is computed only once per
 * password.
 */
import { createHash, randomBytes, timingSafeEqual } from "node:crypto";
import { JangadaError } from "../../base/errors.ts";
import { authenticationLimits } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import { createAuthCache } from "./auth-cache.ts";
import { AuthenticationQueue, tooManyAuthentications } from "./authentication-queue.ts";
import { GuessLimiter, sourceOf } from "./guess-limiter.ts";
import type { HashThread } from "./hash-thread.ts";
import {
  chosenHash,
  costMsOf,
  digestOf,
  type HashParameters,
  type PasswordHash,
  parseHash,
} from "./passwords.ts";

/**
 * How much work may be queued on the password hashing thread, in estimated hashing time. Queuing several
 * cheap hashes at once keeps the thread from waiting for the event loop between them.
 */
const AHEAD_MS = 50;
/** The longest user name that is used directly in a rate limiting key. Longer names are hashed. */
const PLAIN_NAME_LENGTH_MAX = 64;

interface Attempt {
  readonly hash: string;
  /** A keyed digest of the user name, the stored hash and the submitted password. */
  readonly fingerprint: string;
  /** The rate limiting key in `GuessLimiter`, made of the source address and the user name. */
  readonly guesser: string;
  readonly user: string;
}

export type Passwords = Pick<PasswordChecker, "fits" | "hash">;

export class PasswordChecker {
  readonly #thread: Pick<HashThread, "digest">;
  readonly #clock: Clock;
  readonly #guesses: GuessLimiter;
  readonly #queue = new AuthenticationQueue(AHEAD_MS);
  /**
   * A random secret mixed into password fingerprints. Clients cannot compute a fingerprint without it, so
   * comparing fingerprints leaks nothing through timing.
   */
  readonly #pepper = randomBytes(16).toString("hex");
  /** Caches the last successful password attempt of each user, keyed by user name. */
  readonly #correct = createAuthCache<Attempt>();
  /**
   * The fingerprints of recently rejected passwords. Repeating one does not count as a guess, so a device
   * with an outdated password cannot lock out other clients of the same user.
   */
  readonly #wrong = createAuthCache<true>();
  readonly #pending = new Map<string, Promise<boolean>>();

  constructor(thread: Pick<HashThread, "digest">, clock: Clock) {
    this.#thread = thread;
    this.#clock = clock;
    this.#guesses = new GuessLimiter(clock);
  }

  /**
   * Returns whether the password `given` matches the user's stored `hash`. If the user has no stored
   * password, pass "" as the hash. The check then fails, and is rate limited like any other wrong guess.
   * Throws `rate_limited`, `overloaded` or `not_ready`.
   */
  fits(user: string, hash: string, given: Uint8Array, address: string): boolean | Promise<boolean> {
    const password = hashedPart(hash, given);
    if (password.length === 0) return false;
    if (isGeneratedPassword(hash, password)) return true;
    const fingerprint = this.#fingerprint(user, hash, password);
    if (this.#wrong.get(fingerprint)) return false;
    const source = sourceOf(address);
    const guesser = `${source} ${user.length > PLAIN_NAME_LENGTH_MAX ? this.#fingerprint(user, "", "") : user}`;
    // Check the rate limit before the cached password, or a throttled client could still tell when a guess is
    // correct.
    this.#guesses.check(guesser);
    const correct = this.#correct.get(user);
    if (correct?.fingerprint === fingerprint) return true;
    const pending = this.#pending.get(fingerprint);
    if (pending !== undefined) return pending;

    const attempt = { user, hash, fingerprint, guesser };
    // Skip hashing if the correct password for this hash is cached, since any other password must be wrong.
    const parsed = correct?.hash === hash ? null : parseHash(hash);
    if (parsed === null || costMsOf(parsed.recipe) === 0) {
      this.#guesses.add(guesser, 1);
      return this.#remember(attempt, fitsAtOnce(parsed, password));
    }
    const digest = this.#digest(source, parsed.recipe, password);
    // Count the attempt before its result is known, so that concurrent guesses cannot bypass the rate limit.
    this.#guesses.add(guesser, 1);
    return this.#sharePending(
      fingerprint,
      digest.then((bytes) => this.#remember(attempt, timingSafeEqual(bytes, parsed.digest))),
    );
  }

  async hash(password: Uint8Array): Promise<string> {
    if (password.length === 0 || password.length > authenticationLimits.passwordBytesMax) {
      throw new JangadaError(
        "invalid_request",
        `a password has 1 to ${authenticationLimits.passwordBytesMax} bytes`,
      );
    }
    return await chosenHash((recipe) => this.#digest("administrators", recipe, password));
  }

  #fingerprint(user: string, hash: string, password: Uint8Array | string): string {
    return createHash("sha256")
      .update(JSON.stringify([this.#pepper, user, hash]))
      .update(password)
      .digest("base64");
  }

  #remember(attempt: Attempt, isCorrect: boolean): boolean {
    if (isCorrect) {
      this.#correct.set(attempt.user, attempt);
      this.#guesses.add(attempt.guesser, -1);
    } else this.#wrong.set(attempt.fingerprint, true);
    return isCorrect;
  }

  #digest(source: string, recipe: HashParameters, password: Uint8Array): Promise<Uint8Array> {
    // Copy the salt and password: a view would keep its whole buffer alive and send all of it to the thread.
    const job = {
      recipe: { ...recipe, salt: new Uint8Array(recipe.salt) },
      password: new Uint8Array(password),
    };
    return this.#queue.run(source, Math.ceil(costMsOf(recipe)), password.length, () =>
      this.#thread.digest(job),
    );
  }

  /**
   * Registers a running password check (`verdict`), so that logins with the same credentials (`fingerprint`)
   * share it instead of hashing again. The returned promise rejects if the check takes too long. Further
   * identical logins then get that same rejection until the check has finished.
   */
  #sharePending(fingerprint: string, verdict: Promise<boolean>): Promise<boolean> {
    const result = new Promise<boolean>((resolve, reject) => {
      const cancel = this.#clock.after(authenticationLimits.hashWaitMs, () =>
        reject(tooManyAuthentications()),
      );
      const forget = (): void => {
        cancel();
        this.#pending.delete(fingerprint);
      };
      verdict.finally(forget).then(resolve, reject);
    });
    this.#pending.set(fingerprint, result);
    return result;
  }
}

/**
 * Returns whether `hash` belongs to a generated password and `password` matches it. Generated passwords
 * cannot be guessed, so a correct one bypasses the rate limit.
 */
export function isGeneratedPassword(hash: string, password: Uint8Array): boolean {
  return hash.startsWith("$sha256$") && fitsAtOnce(parseHash(hash), password);
}

/**
 * Cuts the password off at its first NUL byte if `hash` was imported from mosquitto, which does the same.
 *
 * Some devices send "secret\0" where others send "secret", and both match the hash. The broker caches the
 * password that logged in, and then rejects any different one. Without the cut, one kind of device would lock
 * out the other.
 */
function hashedPart(hash: string, password: Uint8Array): Uint8Array {
  const end = hash.startsWith("$6$") || hash.startsWith("$7$") ? password.indexOf(0) : -1;
  return end === -1 ? password : password.subarray(0, end);
}

function fitsAtOnce(hash: PasswordHash | null, password: Uint8Array): boolean {
  if (hash === null || hash.recipe.scheme === "argon2id") return false;
  return timingSafeEqual(digestOf(hash.recipe, password), hash.digest);
}
