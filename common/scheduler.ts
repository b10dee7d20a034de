/**
 * Shares a thread between its clients and all long work. That work has one budget in each turn of the event loop, and waits for it in
 * one queue. A long loop says `if (scheduler.isDue()) await scheduler.nextTurn()` at each step.
 */
import { RoundRobin } from "./fair-queue.js";

/** A message needs about five turns to be stored and delivered, and long work may delay each. */
const BUDGET_MS_MIN = 1;
/** In a flood the turns are long. The budget grows with them, or checkpoints and retention would fall behind for good. */
const BUDGET_SHARE = 0.25;
const BUDGET_MS_MAX = 10;
/** Tasks that are usually short run at once until they have taken this much of a turn. */
const AT_ONCE_MS_MAX = 5;
/** The budget on a clock that stands still during work, as the simulator's does. */
const STEPS_MAX = 2_000;

export interface SchedulerClock {
  monotonicMs(): number;
  soon(task: () => void): unknown;
}

/**
 * A kind of work, or a user. Kinds take turns, and the users together are one kind, within which they take turns again. So a crowd of
 * logins cannot starve checkpoints or deliveries.
 */
export type WorkOwner = string | { readonly user: string };

interface Waiting {
  readonly run: () => void;
  /** It only resolves a promise, and the work begins after that. */
  readonly isAsync: boolean;
}

export class Scheduler {
  readonly #clock: SchedulerClock;
  /** `"user"` stands for the next of `#ofUsers`. */
  readonly #waiting = new RoundRobin<Waiting | "user">();
  readonly #ofUsers = new RoundRobin<Waiting>();
  /** When this turn's budget began to run; `null` until long work asks for it. */
  #startMs: number | null = null;
  #budgetMs = BUDGET_MS_MIN;
  #steps = 0;
  #atOnceMs = 0;
  /** The time of the last step. */
  #steppedMs = 0;

  constructor(clock: SchedulerClock) {
    this.#clock = clock;
  }

  /** Whether this turn's budget is spent. It costs one reading of the clock. */
  isDue(): boolean {
    const nowMs = this.#clock.monotonicMs();
    const spentMs = nowMs - (this.#startMs ?? this.#begin(nowMs, BUDGET_MS_MIN));
    return spentMs >= this.#budgetMs || (spentMs === 0 && ++this.#steps > STEPS_MAX);
  }

  /** Resolves when the clients have been served, and the work that waited before has had its turn. */
  nextTurn(owner: WorkOwner = "upkeep"): Promise<void> {
    return new Promise((run) => this.#add(owner, { run, isAsync: true }));
  }

  /**
   * For a task that a client waits for, and that is costly only in a crowd. It does not wait behind long work: a subscriber's retained
   * message could be replaced meanwhile. It runs as with `later` if this turn has had many such tasks, or its owner has others waiting.
   */
  run(task: () => void, owner: WorkOwner = "upkeep"): void {
    const isBehind = typeof owner === "string" ? this.#waiting.has(owner) : this.#ofUsers.has(owner.user);
    if (isBehind || this.#atOnceMs >= AT_ONCE_MS_MAX) {
      this.later(task, owner);
      return;
    }
    const startMs = this.#clock.monotonicMs();
    if (this.#startMs === null) this.#begin(startMs, BUDGET_MS_MIN);
    task();
    this.#atOnceMs += this.#clock.monotonicMs() - startMs;
  }

  /** Runs `task` when it would get a `nextTurn`. */
  later(task: () => void, owner: WorkOwner = "upkeep"): void {
    this.#add(owner, { run: task, isAsync: false });
  }

  /** Counts time for work that a task has only set off. */
  charge(ms: number): void {
    this.#budgetMs -= ms;
    this.#atOnceMs += ms;
  }

  async each<Item>(items: Iterable<Item>, visit: (item: Item) => unknown): Promise<void> {
    for (const item of items) {
      visit(item);
      if (this.isDue()) await this.nextTurn();
    }
  }

  #add(owner: WorkOwner, waiting: Waiting): void {
    if (typeof owner === "string") this.#waiting.add(owner, waiting);
    else {
      this.#ofUsers.add(owner.user, waiting);
      this.#waiting.add("users", "user");
    }
    if (this.#startMs === null) this.#begin(this.#clock.monotonicMs(), BUDGET_MS_MIN);
  }

  #begin(nowMs: number, budgetMs: number): number {
    this.#startMs = this.#steppedMs = nowMs;
    this.#budgetMs = budgetMs;
    this.#steps = 0;
    this.#clock.soon(this.#turn);
    return nowMs;
  }

  readonly #turn = (): void => {
    this.#startMs = null;
    this.#atOnceMs = 0;
    if (this.#waiting.size === 0) return;
    const nowMs = this.#clock.monotonicMs();
    const shareMs = BUDGET_SHARE * (nowMs - this.#steppedMs);
    this.#begin(nowMs, Math.min(BUDGET_MS_MAX, Math.max(BUDGET_MS_MIN, shareMs)));
    this.#serve(this.#waiting.size);
  };

  /** Work that comes back within a turn finds `left` used up, so a loop that always yields lets the clients in. */
  #serve(left: number): void {
    for (; left > 0; left -= 1) {
      const taken = this.#waiting.take();
      const next = taken === "user" ? this.#ofUsers.take() : taken;
      next?.run();
      // A tick that is asked for in a microtask comes after all of them, and so after the work's piece.
      if (next?.isAsync) {
        queueMicrotask(() => process.nextTick(() => this.#serve(this.isDue() ? 0 : left - 1)));
        return;
      }
      if (this.isDue()) break;
    }
    this.#steppedMs = this.#clock.monotonicMs();
  }
}

/** Of this thread. */
export const systemScheduler: Scheduler = new Scheduler({
  monotonicMs: () => performance.now(),
  soon: (task) => setImmediate(task),
});
