/**
 * Rate limits password guessing. Attempts are counted per user name and source address, so other users behind
 * the same address are not affected.
 */
import { JangadaError } from "../../base/errors.ts";
import { authenticationLimits } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import { createAuthCache } from "./auth-cache.ts";

/** A rate limit on failed attempts: a burst of `max`, then one per `periodMs`. */
interface Allowance {
  readonly max: number;
  readonly periodMs: number;
  readonly what: string;
}

const OF_PASSWORDS: Allowance = {
  max: authenticationLimits.guessesMax,
  periodMs: authenticationLimits.guessPeriodMs,
  what: "wrong passwords for this name",
};

/**
 * Returns the rate limiting key for a client address, without the port: the IPv4 address, or the /64 prefix
 * of an IPv6 address, since a host can choose any address within its /64.
 */
export function sourceOf(address: string): string {
  const [ipv4] = /\d+\.\d+\.\d+\.\d+/.exec(address) ?? [];
  if (ipv4 !== undefined) return ipv4;
  const halves = address.replace(/^\[|[%\]].*/g, "").split("::");
  const [head = [], tail = []] = halves.map((half) => half.split(":").filter((group) => group !== ""));
  // Replace the "::" of an IPv6 address with enough zero groups to make eight groups. It stands for at least
  // two (RFC 5952, 4.2.2). That minimum matters when a trailing ":port" has been counted as a group.
  const zeros = Array.from({ length: Math.max(2, 8 - head.length - tail.length) }, () => "0");
  return [...head, ...zeros, ...tail].slice(0, 4).join(":");
}

export class GuessLimiter {
  readonly #clock: Clock;
  readonly #allowance: Allowance;
  /**
   * For each rate-limited user name and address, the monotonic time at which its failed login attempts will
   * all have been forgotten. Each attempt moves that time `periodMs` later.
   */
  readonly #lapseAtMs = createAuthCache<number>();

  constructor(clock: Clock, allowance = OF_PASSWORDS) {
    this.#allowance = allowance;
    this.#clock = clock;
  }

  /** Throws `rate_limited` if `key` has no attempts left. */
  check(key: string): void {
    const { max, periodMs, what } = this.#allowance;
    const waitMs = this.#remainingMs(key) - (max - 1) * periodMs;
    if (waitMs <= 0) return;
    const retryAfterSeconds = Math.ceil(waitMs / 1_000);
    const detail = `too many ${what} from this address; try again in ${retryAfterSeconds} s`;
    throw new JangadaError("rate_limited", detail, { retryAfterSeconds });
  }

  /** Counts an attempt against `key` (1), or refunds an attempt (-1). */
  add(key: string, guesses: 1 | -1): void {
    const remainingMs = this.#remainingMs(key) + guesses * this.#allowance.periodMs;
    if (remainingMs > 0) this.#lapseAtMs.set(key, this.#clock.monotonicMs() + remainingMs);
    else this.#lapseAtMs.delete(key);
  }

  #remainingMs(key: string): number {
    const lapseAtMs = this.#lapseAtMs.get(key);
    return lapseAtMs === undefined ? 0 : Math.max(0, lapseAtMs - this.#clock.monotonicMs());
  }
}
