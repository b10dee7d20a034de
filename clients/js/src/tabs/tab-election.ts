/**
 * Elects a leader among browser tabs with a Web Lock. Tabs queue for the lock, and can steal it from a frozen
 * tab (W3C Web Locks, 2.4).
 */
import type { Locks } from "../browser/page.ts";
import { heartbeatDueInMs, onWake } from "../browser/wake.ts";

/** How long a new tab waits for the leader's reply before it connects to a node itself. */
export const HELLO_MS_MAX = 1_000;
/** A leader that sends nothing for this long is considered frozen, and another tab takes over. */
const SILENCE_MS_MAX = 40_000;
const SILENCE_CHECK_MS = 5_000;

export class TabElection {
  readonly #locks: Locks;
  readonly #name: string;
  readonly #work: (signal: AbortSignal) => Promise<void>;
  #isLeader = false;
  #stealsNext = false;
  #queue = new AbortController();
  #heardAtMs = 0;
  /** The same on the wall clock, which goes on while the device sleeps. */
  #heardAtDateMs = 0;

  /**
   * Prepares an election among browser tabs, decided by the Web Lock `name`. The winning tab runs `work`,
   * which must stop when its signal is aborted and must not throw.
   */
  constructor(locks: Locks, name: string, work: (signal: AbortSignal) => Promise<void>) {
    this.#locks = locks;
    this.#name = name;
    this.#work = work;
  }

  /**
   * Whether this browser tab holds the Web Lock, which makes it the leader of the tabs that compete for that
   * lock.
   */
  get isLeader(): boolean {
    return this.#isLeader;
  }

  /**
   * Waits until this browser tab gets the Web Lock, then runs the `work` function given to the constructor.
   * If another tab steals the lock, waits for it again. Resolves when `work` has completed or `signal` is
   * aborted.
   */
  async take(signal: AbortSignal): Promise<void> {
    const replaceIf = (isSilent: boolean): void => {
      if (isSilent && !this.#isLeader) this.takeOver();
    };
    this.onHeard();
    const timer = setInterval(
      () => replaceIf(performance.now() - this.#heardAtMs >= SILENCE_MS_MAX),
      SILENCE_CHECK_MS,
    );
    // Only the visible tab learns that the device has woken up, and the leader may be another one.
    const stopListening = onWake(() => replaceIf(heartbeatDueInMs(this.#heardAtDateMs) <= 0));
    await this.#compete(signal);
    clearInterval(timer);
    stopListening();
  }

  /** Must be called for each message from the leader. */
  onHeard(): void {
    this.#heardAtMs = performance.now();
    this.#heardAtDateMs = Date.now();
  }

  async #compete(signal: AbortSignal): Promise<void> {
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
        this.#isLeader = true;
        await this.#work(turn.signal);
        isDone = !turn.signal.aborted;
      };
      // Wait for the Web Lock, and run `work` while holding it. Ignore a rejection, which is normal when this
      // tab cancels its request or another tab steals the lock.
      await this.#locks.request(this.#name, how, work).catch(() => undefined);
      signal.removeEventListener("abort", end);
      turn.abort();
      // Give up if the browser denied the lock request, as it does in sandboxed pages.
      if (!this.#isLeader && !this.#queue.signal.aborted) return;
      this.#isLeader = false;
    }
  }

  /**
   * Makes this browser tab the leader by stealing the Web Lock. Used when the tab that holds it seems frozen.
   */
  takeOver(): void {
    this.onHeard();
    this.#stealsNext = true;
    this.#queue.abort();
  }
}
