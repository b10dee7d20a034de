/**
 * Puts the accepting of connections before the work on them. Node accepts one connection in a turn of its event loop, so a crowd is accepted
 * quickly only while turns are short. Otherwise the operating system's queue overflows, and clients wait for TCP's next attempt, up to a
 * minute away, or are reset. Accepted sockets therefore rest until that queue is empty, and then begin in batches, which share their commits.
 */
import type { Clock } from "../../runtime/clock.js";

/** Bounds the turn in which their first packets are read. */
const BATCH = 32;
/** While connections keep coming, a batch begins once in this time. */
const REST_MS_MAX = 100;
const BUSY_LOOK_MS = 1;

export class Intake<Item> {
  readonly #clock: Clock;
  readonly #begin: (item: Item) => void;
  readonly #isBusy: () => boolean;
  readonly #resting: Item[] = [];
  #isRunning = false;
  /** A connection came since the last look, so the next one may be queued. */
  #hasNew = false;
  #restsSinceMs = 0;

  /** Nothing begins while `isBusy`. */
  constructor(clock: Clock, begin: (item: Item) => void, isBusy: () => boolean = () => false) {
    this.#clock = clock;
    this.#begin = begin;
    this.#isBusy = isBusy;
  }

  add(item: Item): void {
    this.#resting.push(item);
    this.#hasNew = true;
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#restsSinceMs = this.#clock.monotonicMs();
    this.#clock.soon(this.#look);
  }

  /** Gives up the items that have not begun. */
  clear(): Item[] {
    return this.#resting.splice(0);
  }

  readonly #look = (): void => {
    const clock = this.#clock;
    const nowMs = clock.monotonicMs();
    const isAccepting = this.#hasNew && nowMs - this.#restsSinceMs < REST_MS_MAX;
    const isHeld = !isAccepting && this.#isBusy();
    this.#hasNew = false;
    if (!isAccepting && !isHeld) {
      this.#restsSinceMs = nowMs;
      for (const item of this.#resting.splice(0, BATCH)) this.#begin(item);
    }
    this.#isRunning = this.#resting.length > 0;
    if (!this.#isRunning) return;
    if (isHeld) clock.after(BUSY_LOOK_MS, this.#look);
    else clock.soon(this.#look);
  };
}
