/**
 * Implements `--admission-rate` with a token bucket, which limits the new connections per second on one port.
 * Excess connections are queued.
 */

import type { RateLimitedLog } from "../../../common/rate-limited-log.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import { AdaptiveLifo } from "./adaptive-lifo.ts";

/**
 * The burst size of the token bucket that limits new connections, as a duration. At 1,000 connections per
 * second, 100 ms means 100 tokens. The burst lets the limiter catch up after its timer fires late, so that
 * the configured rate is still reached.
 */
const BURST_MS = 100;
/**
 * A warning is logged if new connections are expected to wait longer than this for the connection rate limit,
 * because some clients time out by then.
 */
const LONG_WAIT_SECONDS = 10;
const LONG_WAIT = "many MQTT clients wait to connect: raise --admission-rate, or leave it out for no limit";

export interface ConnectionRateLimiters {
  readonly plain: ConnectionRateLimiter;
  readonly tls: ConnectionRateLimiter;
}

export interface ConnectionRateOptions {
  readonly clock: Clock;
  readonly log: RateLimitedLog;
  readonly perSecond: number;
}

/**
 * Creates separate connection rate limiters for the plaintext and TLS ports, so that a flood of TLS
 * handshakes does not block local clients.
 */
export function createConnectionRateLimiters(options: ConnectionRateOptions): ConnectionRateLimiters {
  return { plain: new ConnectionRateLimiter(options), tls: new ConnectionRateLimiter(options) };
}

export class ConnectionRateLimiter {
  readonly #options: ConnectionRateOptions;
  readonly #queue: AdaptiveLifo;
  readonly #tokensPerMs: number;
  #isStepping = false;
  #tokens = 0;
  #earnedAtMs = Number.NEGATIVE_INFINITY;

  constructor(options: ConnectionRateOptions) {
    this.#options = options;
    this.#queue = new AdaptiveLifo(options.clock);
    this.#tokensPerMs = options.perSecond / 1_000;
  }

  /**
   * Returns true, and counts one new connection against the rate limit, if that connection may proceed
   * immediately. Returns false if the limit is reached or other connections are already queued.
   */
  takeToken(): boolean {
    if (this.#isStepping || !this.#hasToken()) return false;
    this.#tokens -= 1;
    return true;
  }

  /** Queues a connection, and calls `enter` when the rate limit allows it, possibly synchronously. */
  add(enter: () => void): Cancel {
    const { log, perSecond } = this.#options;
    const cancel = this.#queue.add(enter);
    const waiting = this.#queue.size;
    if (waiting > perSecond * LONG_WAIT_SECONDS) log.warn("admission", { waiting, perSecond }, LONG_WAIT);
    if (!this.#isStepping) this.#step();
    return cancel;
  }

  /** Discards the queued connections without calling their callbacks. */
  stop(): void {
    this.#queue.clear();
  }

  /**
   * Lets one queued connection proceed if the rate limit allows it, and reschedules itself while more are
   * waiting. Handling only one per call keeps a burst of connections from blocking the event loop.
   */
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
