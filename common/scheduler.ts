/**
 * A cooperative scheduler that keeps long-running work from delaying clients. All such work shares one time
 * budget per event loop turn, and waits for it in one queue. A long loop calls
 * `if (scheduler.isDue()) await scheduler.nextTurn()` at each step.
 */
import { RoundRobin } from "./fair-queue.ts";
import { checkMemory } from "./memory-check.ts";

/**
 * The smallest time budget that background work gets in each event loop turn. It is kept small for low
 * latency. Storing and delivering a message takes about five turns, so a budget of 1 ms can delay the message
 * by about 5 ms.
 */
const BUDGET_MS_MIN = 1;
/**
 * The time that background work may use in an event loop turn, as a fraction of the time that the previous
 * turn spent on other work. Under heavy load, turns are long and few. A fixed time per turn would then be too
 * little for work such as saving the state and deleting expired messages.
 */
const BUDGET_RATIO = 0.25;
const BUDGET_MS_MAX = 10;
/**
 * The total time per event loop turn for which `Scheduler.run` executes tasks immediately. Further tasks are
 * queued.
 */
const AT_ONCE_MS_MAX = 5;
/**
 * The number of `isDue` calls after which long-running work must yield even though no time seems to have
 * passed. It is needed in simulated tests, whose clock stands still while code runs.
 */
const STEPS_MAX = 2_000;

export interface SchedulerClock {
  monotonicMs(): number;
  soon(task: () => void): unknown;
}

/**
 * Says whom a queued task is for, so that the scheduler can share time fairly: a kind of internal work, such
 * as "maintenance", or a user.
 *
 * Each kind of internal work gets as many turns as all users together. Many users therefore cannot keep the
 * node from saving its state or delivering messages.
 */
export type WorkOwner = string | { readonly user: string };

interface Waiting {
  readonly run: () => void;
  /**
   * Whether this queued task resumes an async function that awaits `nextTurn`. If so, `run` only resolves a
   * promise, and the real work happens in a microtask after `run` returns.
   */
  readonly isAsync: boolean;
}

export class Scheduler {
  readonly #clock: SchedulerClock;
  /**
   * The tasks waiting to run, with one queue for each kind of work, such as "maintenance". The queues take
   * turns. A task for a user is represented here by the placeholder "user". When a placeholder comes up,
   * `#ofUsers` decides whose task runs.
   */
  readonly #waiting = new RoundRobin<Waiting | "user">();
  readonly #ofUsers = new RoundRobin<Waiting>();
  /**
   * The monotonic time at which background work began in the current event loop turn, or `null` if none has
   * run yet. The work must yield once `#budgetMs` has passed since this time.
   */
  #startMs: number | null = null;
  #budgetMs = BUDGET_MS_MIN;
  #steps = 0;
  #atOnceMs = 0;
  /**
   * The monotonic time at which the scheduler last stopped running background tasks. It is used to measure
   * how long the event loop then spends on other work. The tasks' next time budget grows with that duration,
   * so that a busy node does not starve them.
   */
  #steppedMs = 0;

  constructor(clock: SchedulerClock) {
    this.#clock = clock;
  }

  /**
   * Returns whether long-running work has used up its time in this event loop turn, and should yield so that
   * clients can be served. It costs one clock read.
   */
  isDue(): boolean {
    const nowMs = this.#clock.monotonicMs();
    const spentMs = nowMs - (this.#startMs ?? this.#begin(nowMs, BUDGET_MS_MIN));
    return spentMs >= this.#budgetMs || (spentMs === 0 && ++this.#steps > STEPS_MAX);
  }

  /**
   * Yields to the event loop. Resolves after pending client I/O and the work queued ahead of the caller have
   * run.
   */
  nextTurn(owner: WorkOwner = "maintenance"): Promise<void> {
    return new Promise((run) => this.#add(owner, { run, isAsync: true }));
  }

  /**
   * Runs a short task that a client is waiting for, such as sending a retained message to a new subscriber.
   * The task normally runs at once, ahead of queued background work. It is queued instead in two cases:
   *
   * - Such tasks have already used up their time in this event loop turn, as in a burst of subscriptions.
   * - Its `owner`, a user or a category of work, has earlier tasks waiting, which must not be overtaken.
   */
  run(task: () => void, owner: WorkOwner = "maintenance"): void {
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

  /**
   * Queues `task` to run in a later event loop turn, within the time allowed for background work. This is the
   * callback form of `nextTurn`.
   */
  later(task: () => void, owner: WorkOwner = "maintenance"): void {
    this.#add(owner, { run: task, isAsync: false });
  }

  /**
   * Reduces the time that scheduled tasks may still use in this event loop turn by `ms`. Call it for work
   * that the scheduler cannot measure because it happens after the task returns, such as closing a socket.
   */
  charge(ms: number): void {
    this.#budgetMs -= ms;
    this.#atOnceMs += ms;
  }

  /**
   * Calls `visit` for each item, and yields when that is due. Raise `itemsPerCheck` if a visit costs less than
   * reading the clock.
   */
  each<Item>(items: Iterable<Item>, visit: (item: Item) => unknown, itemsPerCheck = 1): Promise<void> {
    const visitAndContinue = (item: Item): boolean => {
      visit(item);
      return false;
    };
    return this.until(items, visitAndContinue, itemsPerCheck);
  }

  /** Does the same as `each`, but stops as soon as `visit` returns true. */
  async until<Item>(items: Iterable<Item>, visit: (item: Item) => boolean, itemsPerCheck = 1): Promise<void> {
    let count = 0;
    for (const item of items) {
      if (visit(item)) return;
      count += 1;
      if (count % itemsPerCheck === 0 && this.isDue()) await this.nextTurn();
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
    const proportionalMs = BUDGET_RATIO * (nowMs - this.#steppedMs);
    this.#begin(nowMs, Math.min(BUDGET_MS_MAX, Math.max(BUDGET_MS_MIN, proportionalMs)));
    this.#serve(this.#waiting.size);
  };

  /**
   * Runs up to `left` queued tasks, and stops early when the time allowed for this event loop turn is used
   * up.
   *
   * `left` starts as the queue's length at the beginning of the turn. A task that keeps queuing itself again
   * therefore cannot keep this loop running and block client I/O.
   */
  #serve(left: number): void {
    for (; left > 0; left -= 1) {
      const taken = this.#waiting.take();
      const next = taken === "user" ? this.#ofUsers.take() : taken;
      checkMemory();
      next?.run();
      // An async task does its work in microtasks, after `run()` has returned. Let those run before checking
      // the elapsed time and starting the next task. A `nextTick` callback scheduled from a microtask runs
      // once no microtasks are left.
      if (next?.isAsync) {
        queueMicrotask(() => process.nextTick(() => this.#serve(this.isDue() ? 0 : left - 1)));
        return;
      }
      if (this.isDue()) break;
    }
    this.#steppedMs = this.#clock.monotonicMs();
  }
}

/** The scheduler of the current thread, driven by the real clock. */
export const systemScheduler: Scheduler = new Scheduler({
  monotonicMs: () => performance.now(),
  soon: (task) => setImmediate(task),
});
