/**
 * The interface for time and timers. The broker's logic uses it instead of the system's clock and timers, so
 * that tests and the simulator can substitute their own.
 */

import { uptime } from "node:os";
import { type Scheduler, systemScheduler } from "../../../common/scheduler.ts";

/** Cancels a timer. It does nothing if the timer has already fired. */
export type Cancel = () => void;

export interface Clock {
  /** Returns the wall clock time in milliseconds since the Unix epoch. It may jump in either direction. */
  nowMs(): number;
  /** Returns a time that never decreases, in fractional milliseconds since an arbitrary origin. */
  monotonicMs(): number;
  /** Runs `task` once after `delayMs`. Does not keep the process alive. */
  after(delayMs: number, task: () => void): Cancel;
  /** Runs `task` every `periodMs` until cancelled. Does not keep the process alive. */
  every(periodMs: number, task: () => void): Cancel;
  /** Runs `task` once, after pending I/O events have been handled, like `setImmediate`. */
  soon(task: () => void): Cancel;
  /**
   * The scheduler that tells long-running work when to yield to the event loop, so that clients are not
   * delayed. All code that uses this clock shares it.
   */
  readonly scheduler: Scheduler;
}

/** The last successful reading of the system uptime, and the monotonic time at which it was taken. */
let lastUptime = { uptimeMs: 0, atMs: 0 };

/**
 * Returns the milliseconds since boot, including time suspended, which Linux's monotonic clock omits. Reading
 * the uptime needs a file descriptor; if that fails, the last reading is advanced by the monotonic clock.
 */
export function systemUptimeMs(): number {
  const atMs = performance.now();
  try {
    lastUptime = { uptimeMs: uptime() * 1000, atMs };
    return lastUptime.uptimeMs;
  } catch {
    return lastUptime.uptimeMs + atMs - lastUptime.atMs;
  }
}

/** The longest delay that Node's timers support. */
export const TIMER_MS_MAX = 2 ** 31 - 1;

/**
 * Keeps the process alive until the returned function is called. The timers of `Clock` do not do that, so a
 * process that waits only for such a timer would otherwise exit silently.
 */
export function keepAlive(): Cancel {
  const timer = setInterval(() => undefined, TIMER_MS_MAX);
  return () => clearInterval(timer);
}

export const systemClock: Clock = {
  scheduler: systemScheduler,
  nowMs: () => Date.now(),
  monotonicMs: () => performance.now(),
  after(delayMs, task) {
    const timer = setTimeout(task, delayMs).unref();
    return () => clearTimeout(timer);
  },
  every(periodMs, task) {
    const timer = setInterval(task, periodMs).unref();
    return () => clearInterval(timer);
  },
  soon(task) {
    const immediate = setImmediate(task);
    return () => clearImmediate(immediate);
  },
};
