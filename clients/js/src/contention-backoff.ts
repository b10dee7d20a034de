/**
 * Backoff for compare-and-swap updates of a contended topic. Before each attempt, a writer waits for a random
 * time within a backoff window. The window is kept per topic and across calls. If only failed attempts backed
 * off, the last successful writer would start its next update immediately and starve the others.
 */
import { pause } from "./retry.js";

const WINDOW_MS_MIN = 20;
const WINDOW_MS_MAX = 10_000;
/**
 * The maximum backoff delay of compare-and-swap updates is multiplied by 1.25 after a conflict, and by 0.9
 * after a success. With these factors, it settles where about one attempt in three conflicts.
 */
const AFTER_LOSS = 1.25;
const AFTER_WIN = 0.9;
/**
 * The maximum backoff delay of compare-and-swap updates halves in this time. It shrinks most for the client
 * that waits longest, so competing clients converge on similar delays.
 */
const HALF_LIFE_MS = 3_000;
/**
 * Makes a client that wins a contended compare-and-swap leave time for other writers. Its next random backoff
 * ranges up to at least 4 times the duration of the winning attempt, so it averages twice that duration.
 */
const TRIES_IN_WINDOW_MIN = 4;
/** How long a topic's backoff state is kept after its last conflict. */
const MEMORY_MS = 5_000;
/**
 * A client runs its `update` calls for a topic one at a time, but starts the next anyway after this long.
 * Otherwise a callback that hangs, or awaits another update of the same topic, would block them all.
 */
const TURN_MS_MAX = 1_000;

const ignore = (): void => undefined;

interface TopicBackoff {
  windowMs: number;
  triedAtMs: number;
  lostAtMs: number;
}

export class ContentionBackoff {
  /** The backoff state of each contended topic, ordered by the time of its last conflict. */
  readonly #topics = new Map<string, TopicBackoff>();

  /**
   * For each topic, the promise that the client's next `update` call waits for. It resolves when the previous
   * call has finished or has run for `TURN_MS_MAX`.
   */
  readonly #turns = new Map<string, Promise<void>>();

  /**
   * Runs this client's updates of a topic one after another, because concurrent updates would only conflict
   * with each other.
   */
  async inTurn<Result>(
    topic: string,
    waitMsMax: number,
    signal: AbortSignal | undefined,
    call: () => Promise<Result>,
  ): Promise<Result> {
    const before = this.#turns.get(topic);
    const begun = before && pause(waitMsMax, signal, before);
    const result = Promise.resolve(begun).then(call);
    const ended = result.then(ignore, ignore);
    const turn = Promise.resolve(begun).then(() => pause(TURN_MS_MAX, undefined, ended));
    this.#turns.set(topic, turn);
    try {
      return await result;
    } finally {
      if (this.#turns.get(topic) === turn) this.#turns.delete(topic);
    }
  }

  /**
   * Returns a random delay in milliseconds before the next compare-and-swap attempt on `topic`. `losses`
   * counts this update's conflicts so far. More conflicts give a shorter delay, which favours updates that
   * keep losing.
   */
  waitMs(topic: string, losses: number): number {
    for (const [name, { lostAtMs }] of this.#topics) {
      if (performance.now() - lostAtMs < MEMORY_MS) break;
      this.#topics.delete(name);
    }
    return (Math.random() * this.#windowMs(topic)) / (1 + losses);
  }

  lost(topic: string): void {
    const windowMs = Math.min(WINDOW_MS_MAX, Math.max(WINDOW_MS_MIN, this.#windowMs(topic) * AFTER_LOSS));
    this.#topics.delete(topic);
    this.#topics.set(topic, { windowMs, triedAtMs: performance.now(), lostAtMs: performance.now() });
  }

  /**
   * Adjusts a topic's maximum backoff delay after a compare-and-swap has succeeded. `tookMs` is how long that
   * attempt's read and write took together.
   */
  won(topic: string, tookMs: number): void {
    const backoff = this.#topics.get(topic);
    if (backoff === undefined) return;
    const leastMs = Math.min(WINDOW_MS_MAX, TRIES_IN_WINDOW_MIN * tookMs);
    backoff.windowMs = Math.max(leastMs, this.#windowMs(topic) * AFTER_WIN);
    backoff.triedAtMs = performance.now();
  }

  #windowMs(topic: string): number {
    const { windowMs = 0, triedAtMs = 0 } = this.#topics.get(topic) ?? {};
    return windowMs * 0.5 ** ((performance.now() - triedAtMs) / HALF_LIFE_MS);
  }
}
