/** A fake clock. Time stands still until a test advances it, and due timers then run one at a time, in order. */
import { Scheduler } from "../../common/scheduler.ts";
import type { Cancel, Clock } from "../../src/base/runtime/clock.ts";

interface Task {
  readonly dueMs: number;
  readonly run: () => void;
}

export class ManualClock implements Clock {
  readonly scheduler: Scheduler = new Scheduler(this);
  #nowMs: number;
  #monotonicMs = 0;
  #timers: Task[] = [];
  #soon: (() => void)[] = [];

  constructor(nowMs = 1_700_000_000_000) {
    this.#nowMs = nowMs;
  }

  nowMs(): number {
    return this.#nowMs;
  }

  monotonicMs(): number {
    return this.#monotonicMs;
  }

  after(delayMs: number, run: () => void): Cancel {
    const task = { dueMs: this.#monotonicMs + delayMs, run };
    this.#timers.push(task);
    return () => {
      this.#timers = this.#timers.filter((other) => other !== task);
    };
  }

  every(periodMs: number, run: () => void): Cancel {
    let cancel: Cancel = () => undefined;
    const again = (): void => {
      cancel = this.after(periodMs, () => {
        again();
        run();
      });
    };
    again();
    return () => cancel();
  }

  soon(run: () => void): Cancel {
    const task = (): void => run();
    this.#soon.push(task);
    return () => {
      this.#soon = this.#soon.filter((other) => other !== task);
    };
  }

  /** Whether a `soon` task is waiting for the end of the current turn. */
  get hasSoon(): boolean {
    return this.#soon.length > 0;
  }

  /** Milliseconds until the next timer; `null` when there is none. */
  get nextTimerMs(): number | null {
    if (this.#timers.length === 0) return null;
    return Math.min(...this.#timers.map(({ dueMs }) => dueMs)) - this.#monotonicMs;
  }

  /** Runs the pending `soon` tasks, but not those that they schedule. */
  turn(): void {
    for (let left = this.#soon.length; left > 0; left -= 1) this.#soon.shift()?.();
  }

  /** Simulates blocking work: the wall clock and the monotonic clock advance, but no timer runs. */
  spend(ms: number): void {
    this.#nowMs += ms;
    this.#monotonicMs += ms;
  }

  /** Advances the time. Each timer runs when it is due, followed by the pending `soon` tasks. */
  advance(ms: number): void {
    const endMs = this.#monotonicMs + ms;
    this.turn();
    for (;;) {
      const next = this.#timers
        .filter(({ dueMs }) => dueMs <= endMs)
        .sort((a, b) => a.dueMs - b.dueMs)
        .at(0);
      if (next === undefined) break;
      this.#timers = this.#timers.filter((other) => other !== next);
      this.spend(Math.max(0, next.dueMs - this.#monotonicMs));
      next.run();
      this.turn();
    }
    this.spend(Math.max(0, endMs - this.#monotonicMs));
  }

  /** Steps the wall clock. Timers are not affected. */
  jump(ms: number): void {
    this.#nowMs += ms;
  }
}
