/**
 * A clock that jumps from one timer to the next. Unlike `ManualClock`, it lets Node's streams and `nextTick` callbacks
 * settle after each timer, and stays fast with thousands of timers.
 */
import { setImmediate as settled } from "node:timers/promises";
import { Heap } from "../../common/heap.ts";
import { Scheduler } from "../../common/scheduler.ts";
import type { Cancel, Clock } from "../../src/base/runtime/clock.ts";

const START_MS = 1_700_000_000_000;

interface Timer {
  readonly dueMs: number;
  readonly number: number;
  readonly task: () => void;
  place: number;
}

export class ModelClock implements Clock {
  readonly scheduler: Scheduler = new Scheduler(this);
  readonly #timers = new Heap<Timer>(
    (one, other) => (one.dueMs - other.dueMs || one.number - other.number) < 0,
  );
  #elapsedMs = 0;
  #count = 0;

  nowMs(): number {
    return START_MS + Math.floor(this.#elapsedMs);
  }

  monotonicMs(): number {
    return this.#elapsedMs;
  }

  after(delayMs: number, task: () => void): Cancel {
    let isPending = true;
    const run = (): void => {
      isPending = false;
      task();
    };
    const timer = {
      dueMs: this.#elapsedMs + Math.max(0, delayMs),
      number: this.#count++,
      task: run,
      place: 0,
    };
    this.#timers.add(timer);
    return () => {
      if (isPending) this.#timers.delete(timer);
      isPending = false;
    };
  }

  every(periodMs: number, task: () => void): Cancel {
    const again = (): void => {
      cancel = this.after(periodMs, again);
      task();
    };
    let cancel = this.after(periodMs, again);
    return () => cancel();
  }

  soon(task: () => void): Cancel {
    return this.after(0, task);
  }

  /** Runs timers until `isDone` returns true. Throws if that takes longer than `limitMs`. */
  async runUntil(isDone: () => boolean, limitMs: number): Promise<void> {
    const endMs = this.#elapsedMs + limitMs;
    for (await settled(); !isDone(); await settled()) {
      const timer = this.#timers.first;
      if (timer === undefined || timer.dueMs > endMs) throw new Error("the program does not end");
      this.#timers.delete(timer);
      this.#elapsedMs = timer.dueMs;
      timer.task();
    }
  }
}
