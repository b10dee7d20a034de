/** The clock of one process. Its timers are simulation events, and are dropped when the process ends. */

import { Scheduler } from "../../../common/scheduler.ts";
import type { Cancel, Clock } from "../../../src/base/runtime/clock.ts";
import type { Chance } from "./chance.ts";
import type { Scope } from "./event-queue.ts";
import type { World } from "./world.ts";

/** The true date at the start of a run. */
export const EPOCH_MS = 1_750_000_000_000;
const HOUR_MS = 3_600_000;

/** Picks the error of a wall clock after a jump. An error of 0 corrects the clock. */
export function wrongClock(luck: Chance): number {
  return luck.pick([0, -HOUR_MS, HOUR_MS, -10_000, luck.whole(-5_000, 5_000)]);
}

export class SimClock implements Clock {
  /** How far the uptime has jumped ahead of the monotonic clock. */
  uptimeOffsetMs = 0;
  /** The scheduler for long-running work. Each yield takes 1 ms, so that most checkpoints overlap with new log entries. */
  readonly scheduler: Scheduler = new Scheduler({
    monotonicMs: () => this.monotonicMs(),
    soon: (task) => this.after(1, task),
  });
  readonly #world: World;
  readonly #scope: Scope;
  readonly #wallOffsetMs: () => number;

  /** Creates the clock of a process. `wallOffsetMs` returns how far its wall clock is from the true date. */
  constructor(world: World, scope: Scope, wallOffsetMs: () => number) {
    this.#world = world;
    this.#scope = scope;
    this.#wallOffsetMs = wallOffsetMs;
  }

  nowMs(): number {
    return Math.floor(EPOCH_MS + this.#world.nowMs + this.#wallOffsetMs());
  }

  monotonicMs(): number {
    return this.#world.nowMs;
  }

  after(delayMs: number, task: () => void): Cancel {
    return this.#world.after(delayMs, task, this.#scope);
  }

  every(periodMs: number, task: () => void): Cancel {
    let cancel: Cancel = () => undefined;
    const again = (): void => {
      cancel = this.after(periodMs, () => {
        again();
        task();
      });
    };
    again();
    return () => cancel();
  }

  soon(task: () => void): Cancel {
    return this.after(0, task);
  }

  /** Sleeps in simulator time. Never resolves if the process ends meanwhile. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.after(ms, resolve);
    });
  }
}
