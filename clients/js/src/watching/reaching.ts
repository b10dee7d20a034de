/** Waits until the rounds of a watch include a write. */
import { Condition } from "../base/condition.ts";
import { JangadaError } from "../base/errors.ts";
import { refuse } from "../base/options.ts";
import { pause } from "../base/retry.ts";
import { TIMEOUT_MS } from "../requests/ask.ts";
import type { Cancellable } from "../requests/managing.ts";
import { isAtOrBefore, type Round } from "../streams/stream-item.ts";
import type { Questions } from "./questions.ts";

export interface ReachOptions extends Cancellable {
  /** How long to wait, in milliseconds. Defaults to 60,000. */
  readonly timeoutMs?: number | undefined;
}

/** How long a write may take to arrive by itself, as one that changes the map does, before a node is asked. */
const ASK_MS = 100;
/** The longest interval between questions. A node of an older release never answers them. */
const ASK_MS_MAX = 2_000;
const EVENT_ID = /^\d+-\d+-[a-z\d]{4}$/;

export class Reaching {
  isRunning = false;
  questions: Questions | undefined;
  /** The error for a wait while the watch is not running. */
  #failure: unknown = new JangadaError("client_closed", "the watch is closed");
  #lastId: string | undefined;
  readonly #waits = new Set<{ readonly id: string; outcome?: "reached" | "lost" }>();
  readonly #changed = new Condition();

  onRound({ id, reached, lost }: Pick<Round, "id" | "reached" | "lost">): void {
    this.#lastId = id;
    for (const wait of this.#waits) {
      if (wait.id === reached || isAtOrBefore(wait.id, id)) wait.outcome ??= "reached";
      else if (wait.id === lost) wait.outcome ??= "lost";
      if (wait.outcome !== undefined) this.#changed.notify();
    }
  }

  /** The next connection may be to a restored cluster, so the rounds so far prove nothing. */
  onLost(): void {
    this.#lastId = undefined;
  }

  onEnd(failure = this.#failure): void {
    this.isRunning = false;
    this.#failure = failure;
    this.#changed.notify();
  }

  /** `null` stands for all writes that were acknowledged before the call. */
  async wait(written: string | null, { signal, timeoutMs = TIMEOUT_MS }: ReachOptions): Promise<void> {
    if (written !== null && !EVENT_ID.test(written))
      refuse(`reached needs an event id or null, and not ${written}`);
    const id = written ?? `now${Math.random()}`;
    if (this.#lastId !== undefined && isAtOrBefore(id, this.#lastId)) return;
    const wait: { readonly id: string; outcome?: "reached" | "lost" } = { id };
    const over = new AbortController();
    const endsAtMs = performance.now() + timeoutMs;
    let asksAtMs = performance.now() + (written === null ? 0 : ASK_MS);
    let asked = 0;
    this.#waits.add(wait);
    try {
      while (wait.outcome === undefined) {
        signal?.throwIfAborted();
        const nowMs = performance.now();
        if (!this.isRunning) throw this.#failure;
        if (nowMs >= endsAtMs)
          throw new JangadaError("no_answer", "the watch has not reached the write in time");
        if (nowMs >= asksAtMs) {
          this.questions?.ask(id);
          asksAtMs = nowMs + Math.min(ASK_MS * 2 ** asked++, ASK_MS_MAX);
        }
        await pause(Math.ceil(Math.min(asksAtMs, endsAtMs) - nowMs), signal, this.#changed.wait(over.signal));
      }
    } finally {
      this.#waits.delete(wait);
      over.abort();
    }
    if (wait.outcome === "lost")
      throw new JangadaError(
        "no_longer_kept",
        `the cluster has no write ${id}: a restore from a backup may have lost it`,
      );
  }
}
