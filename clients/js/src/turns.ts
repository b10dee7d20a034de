/** Elects one tab by a lock: tabs queue for it, and can steal it from a frozen tab (W3C Web Locks, 2.4). */
import type { Locks } from "./page.js";

export class Turns {
  readonly #locks: Locks;
  readonly #name: string;
  readonly #work: (signal: AbortSignal) => Promise<void>;
  #isOurs = false;
  #stealsNext = false;
  #queue = new AbortController();

  /** `work` is done while it is this tab's turn, until its signal is aborted. It must not throw. */
  constructor(locks: Locks, name: string, work: (signal: AbortSignal) => Promise<void>) {
    this.#locks = locks;
    this.#name = name;
    this.#work = work;
  }

  /** Whether it is this tab's turn. */
  get isOurs(): boolean {
    return this.#isOurs;
  }

  /** Waits for turns, and works when one comes, until the work is done or `signal` is aborted. */
  async take(signal: AbortSignal): Promise<void> {
    let isDone = false;
    while (!isDone && !signal.aborted) {
      const turn = new AbortController();
      this.#queue = new AbortController();
      const end = (): void => {
        turn.abort();
        this.#queue.abort();
      };
      signal.addEventListener("abort", end);
      const how = this.#stealsNext ? { steal: true } : { signal: this.#queue.signal };
      this.#stealsNext = false;
      const work = async (): Promise<void> => {
        this.#isOurs = true;
        await this.#work(turn.signal);
        isDone = !turn.signal.aborted;
      };
      // The request rejects when it is aborted, and when another tab steals the lock.
      await this.#locks.request(this.#name, how, work).catch(() => undefined);
      signal.removeEventListener("abort", end);
      turn.abort();
      // Refused altogether: pages in sandboxes have no locks.
      if (!this.#isOurs && !this.#queue.signal.aborted) return;
      this.#isOurs = false;
    }
  }

  /** Steals the lock from its holder. */
  takeOver(): void {
    this.#stealsNext = true;
    this.#queue.abort();
  }
}
