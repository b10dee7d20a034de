/**
 * Port: time. Nothing outside this file and the protocol servers asks the system for the time or sets a timer, so that
 * a test or the simulator can be the clock.
 */

import { uptime } from "node:os";
import { type Scheduler, systemScheduler } from "../../../common/scheduler.js";

/** Stops a timer; harmless when it has fired. */
export type Cancel = () => void;

export interface Clock {
  /** Wall clock, milliseconds since 1970. May jump. */
  nowMs(): number;
  /** Never goes back; milliseconds with a fraction, from an arbitrary start. */
  monotonicMs(): number;
  /** Runs `task` once after `delayMs`. Does not keep the process alive. */
  after(delayMs: number, task: () => void): Cancel;
  /** Runs `task` every `periodMs` until cancelled. Does not keep the process alive. */
  every(periodMs: number, task: () => void): Cancel;
  /** Runs `task` once, after the input and output that are ready now have been handled. */
  soon(task: () => void): Cancel;
  /** For all long work that runs by this clock. */
  readonly scheduler: Scheduler;
}

/** The last reading of the uptime, and its monotonic time. */
let lastUptime = { uptimeMs: 0, atMs: 0 };

/**
 * Milliseconds since boot, including suspension, which the monotonic clock of Linux leaves out. Reading it needs a file descriptor; if that
 * fails, the last reading is advanced by the monotonic clock.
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

/** The longest period that a timer can have. */
export const TIMER_MS_MAX = 2 ** 31 - 1;

/** Keeps the process alive until cancelled. A process that waits only for timers of `Clock` would exit silently. */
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
