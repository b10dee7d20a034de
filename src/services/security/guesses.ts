/** The throttle on guessed passwords. It counts for each name and source, so other users behind the same address are not affected. */
import { JangadaError } from "../../base/errors.js";
import { loginLimits } from "../../base/limits/limits.js";
import type { Clock } from "../../base/runtime/clock.js";
import { createAuthCache } from "./auth-cache.js";

/** So many guesses at once, then one for each period. */
interface Allowance {
  readonly max: number;
  readonly periodMs: number;
  readonly what: string;
}

const OF_PASSWORDS: Allowance = {
  max: loginLimits.guessesMax,
  periodMs: loginLimits.guessPeriodMs,
  what: "wrong passwords for this name",
};

/** An IPv4 address, or the /64 of an IPv6 address, within which a host may pick any address. A port is left out. */
export function sourceOf(address: string): string {
  const [ipv4] = /\d+\.\d+\.\d+\.\d+/.exec(address) ?? [];
  if (ipv4 !== undefined) return ipv4;
  const halves = address.replace(/^\[|[%\]].*/g, "").split("::");
  const [head = [], tail = []] = halves.map((half) => half.split(":").filter((group) => group !== ""));
  // "::" stands for at least two groups (RFC 5952, 4.2.2), also where a port without brackets looks like one more.
  const zeros = Array.from({ length: Math.max(2, 8 - head.length - tail.length) }, () => "0");
  return [...head, ...zeros, ...tail].slice(0, 4).join(":");
}

export class Guesses {
  readonly #clock: Clock;
  readonly #allowance: Allowance;
  /** When all guesses under a key will have lapsed, by the monotonic clock. */
  readonly #lapseAtMs = createAuthCache<number>();

  constructor(clock: Clock, allowance = OF_PASSWORDS) {
    this.#allowance = allowance;
    this.#clock = clock;
  }

  /** Throws `rate_limited` while no guess is left. */
  check(key: string): void {
    const { max, periodMs, what } = this.#allowance;
    const waitMs = this.#debtMs(key) - (max - 1) * periodMs;
    if (waitMs <= 0) return;
    const retryAfterSeconds = Math.ceil(waitMs / 1_000);
    const detail = `too many ${what} from this address; try again in ${retryAfterSeconds} s`;
    throw new JangadaError("rate_limited", detail, { retryAfterSeconds });
  }

  /** Counts a guess, or takes one back. */
  add(key: string, guesses: 1 | -1): void {
    const debtMs = this.#debtMs(key) + guesses * this.#allowance.periodMs;
    if (debtMs > 0) this.#lapseAtMs.set(key, this.#clock.monotonicMs() + debtMs);
    else this.#lapseAtMs.delete(key);
  }

  #debtMs(key: string): number {
    const lapseAtMs = this.#lapseAtMs.get(key);
    return lapseAtMs === undefined ? 0 : Math.max(0, lapseAtMs - this.#clock.monotonicMs());
  }
}
