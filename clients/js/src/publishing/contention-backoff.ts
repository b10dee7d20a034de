/**
 * Random backoff for clients whose compare-and-swap updates of the same topic keep conflicting.
 *
 * After recent conflicts on a topic, a client waits before every attempt, even the first of a new update. If
 * it waited only before retries, the client that just succeeded would start again at once and starve the
 * others.
 */
import { pause } from "../base/retry.ts";
import { queueTimeout } from "../writes/write.ts";

const WINDOW_MS_MIN = 20;
const WINDOW_MS_MAX = 10_000;
/**
 * The factor by which the maximum backoff delay grows after a compare-and-swap conflict. A success multiplies
 * it by 0.9 instead. One conflict cancels out two successes (1.25 * 0.9 * 0.9 is about 1), so the delay
 * settles where one attempt in three conflicts.
 */
const AFTER_LOSS = 1.25;
const AFTER_WIN = 0.9;
/**
 * The half-life of the backoff after compare-and-swap conflicts: a client's maximum delay halves for every 3
 * seconds since its last attempt. This keeps one unlucky client from always waiting far longer than its
 * competitors.
 */
const HALF_LIFE_MS = 3_000;
/**
 * After winning a contended compare-and-swap, a client pauses for a random time so that other writers get a
 * turn. The longest possible pause is at least this multiple of the time that the winning attempt took: 40 ms
 * after an attempt of 10 ms.
 */
const TRIES_IN_WINDOW_MIN = 4;
/** How long a topic's backoff state is kept after its last conflict. */
const MEMORY_MS = 5_000;
/**
 * How long the callback of an `update` may keep the same client's next update of that topic waiting. Without a limit, a
 * callback that hangs would block all later ones. So would one that awaits another update of the same topic.
 */
const TURN_MS_MAX = 1_000;

const TIMER_MS_MAX = 2 ** 31 - 1;

export type AwaitCallback = <Result>(result: Result) => Promise<Awaited<Result>>;

const ignore = (): void => undefined;

interface TopicBackoff {
  windowMs: number;
  triedAtMs: number;
  lostAtMs: number;
}

export class ContentionBackoff {
  /**
   * The backoff state of each topic on which this client recently had a compare-and-swap conflict. The topic
   * whose last conflict is oldest comes first, so that expired entries can be removed from the front.
   */
  readonly #topics = new Map<string, TopicBackoff>();

  /**
   * Makes this client's `update` calls on the same topic run one after another. It maps each topic to a
   * promise that the next call awaits. That promise resolves when the previous call has finished, or its
   * callback has run for `TURN_MS_MAX`.
   */
  readonly #turns = new Map<string, Promise<void>>();

  /**
   * Runs `call`, a compare-and-swap update of `topic`, after this client's earlier updates of that topic.
   * They would otherwise overtake one that is being retried. It throws `no_answer` after waiting `waitMsMax`. `call`
   * passes the result of the application's callback through `awaitCallback`.
   */
  async inTurn<Result>(
    topic: string,
    waitMsMax: number,
    signal: AbortSignal | undefined,
    call: (awaitCallback: AwaitCallback) => Promise<Result>,
  ): Promise<Result> {
    const before = this.#turns.get(topic);
    let pass = ignore;
    const passed = new Promise<void>((resolve) => {
      pass = resolve;
    });
    const turn: Promise<void> = Promise.all([before, passed]).then(() => {
      if (this.#turns.get(topic) === turn) this.#turns.delete(topic);
    });
    this.#turns.set(topic, turn);
    try {
      let isTurn = before === undefined;
      const begun = before?.then(() => {
        isTurn = true;
      });
      if (begun !== undefined) await pause(Math.min(waitMsMax, TIMER_MS_MAX), signal, begun);
      signal?.throwIfAborted();
      if (!isTurn) throw queueTimeout();
      return await call((result) => {
        const timer = setTimeout(pass, TURN_MS_MAX);
        return Promise.resolve(result).finally(() => clearTimeout(timer));
      });
    } finally {
      pass();
    }
  }

  /**
   * Returns a random delay in milliseconds before the next compare-and-swap attempt on `topic`. `losses` is
   * how often the update being attempted has already conflicted. More conflicts give a shorter delay, so that
   * an old update tends to retry before newer ones and does not starve.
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
