/** `--admission-rate`: a token bucket for the connections that one port lets in each second. The others wait for their turn. */

import type { RateLimitedLog } from "../../../common/rate-limited-log.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";
import { AdaptiveLifo } from "./adaptive-lifo.js";

/** Unused tokens are saved up for this time, so that a late timer does not lower the rate. */
const BURST_MS = 100;
/** Some clients give up after this time. */
const LONG_WAIT_SECONDS = 10;
const LONG_WAIT = "many MQTT clients wait to connect: raise --admission-rate, or leave it out for no limit";

export interface Admissions {
  readonly plain: Admission;
  readonly tls: Admission;
}

export interface AdmissionOptions {
  readonly clock: Clock;
  readonly log: RateLimitedLog;
  readonly perSecond: number;
}

/** One for each port, so that a flood of handshakes does not keep local clients out. */
export function createAdmissions(options: AdmissionOptions): Admissions {
  return { plain: new Admission(options), tls: new Admission(options) };
}

export class Admission {
  readonly #options: AdmissionOptions;
  readonly #queue: AdaptiveLifo;
  readonly #tokensPerMs: number;
  #isStepping = false;
  #tokens = 0;
  #earnedAtMs = Number.NEGATIVE_INFINITY;

  constructor(options: AdmissionOptions) {
    this.#options = options;
    this.#queue = new AdaptiveLifo(options.clock);
    this.#tokensPerMs = options.perSecond / 1_000;
  }

  /** True if a connection may enter at once, which uses up a token. */
  takeToken(): boolean {
    if (this.#isStepping || !this.#hasToken()) return false;
    this.#tokens -= 1;
    return true;
  }

  /** Calls `enter` in the connection's turn, which may be before this returns. */
  add(enter: () => void): Cancel {
    const { log, perSecond } = this.#options;
    const cancel = this.#queue.add(enter);
    const waiting = this.#queue.size;
    if (waiting > perSecond * LONG_WAIT_SECONDS) log.warn("admission", { waiting, perSecond }, LONG_WAIT);
    if (!this.#isStepping) this.#step();
    return cancel;
  }

  /** Forgets the waiting connections. */
  stop(): void {
    this.#queue.clear();
  }

  /** Lets at most one connection in, so that saved tokens do not make a long turn of the event loop. */
  readonly #step = (): void => {
    const { clock } = this.#options;
    const enter = this.#hasToken() ? this.#queue.take() : undefined;
    if (enter !== undefined) this.#tokens -= 1;
    this.#isStepping = this.#queue.size > 0;
    if (this.#isStepping) {
      if (this.#tokens >= 1) clock.soon(this.#step);
      else clock.after(Math.ceil((1 - this.#tokens) / this.#tokensPerMs), this.#step);
    }
    enter?.();
  };

  #hasToken(): boolean {
    const nowMs = this.#options.clock.monotonicMs();
    const earned = (nowMs - this.#earnedAtMs) * this.#tokensPerMs;
    this.#earnedAtMs = nowMs;
    this.#tokens = Math.min(1 + BURST_MS * this.#tokensPerMs, this.#tokens + earned);
    return this.#tokens >= 1;
  }
}
