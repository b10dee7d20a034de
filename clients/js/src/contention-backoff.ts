/**
 * Backoff for compare-and-swap updates of a contended topic. Before each attempt, a writer waits for a random
 * time within a backoff window. The window is kept per topic and across calls. If only failed attempts backed
 * off, the last successful writer would start its next update immediately and starve the others.
 */
import { pause } from "./retry.js";

const WINDOW_MS_MIN = 20;
const WINDOW_MS_MAX = 10_000;
/**
 * The factors that scale the backoff window after a conflict and after a success. With these values, the
 * window settles where about one attempt in three fails.
 */
const AFTER_LOSS = 1.25;
const AFTER_WIN = 0.9;
/**
 * The half-life with which the backoff window decays. A writer that waits longer sees more decay, so the
 * windows of competing writers converge.
 */
const HALF_LIFE_MS = 3_000;
/**
 * The minimum backoff window after a successful update of a contended topic, as a multiple of that attempt's
 * duration. On average, the writer then waits twice as long as its attempt took.
 */
const TRIES_IN_WINDOW_MIN = 4;
/** How long a topic's backoff state is kept after its last conflict. */
const MEMORY_MS = 5_000;
/**
 * The longest time for which one update blocks the client's next update of the same topic. Without this
 * limit, a `change` callback that hangs, or awaits another update of the topic, would stall the queue.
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
   * Maps each topic to a promise that resolves when its most recently queued update stops blocking the next
   * one.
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
   * Returns the delay before an update's next attempt, in milliseconds. The more conflicts (`losses`) the
   * update has had, the shorter the delay.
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
   * Adjusts a topic's backoff window after a successful update. `tookMs` is the time from the start of the
   * read to the acknowledgement of the write.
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
