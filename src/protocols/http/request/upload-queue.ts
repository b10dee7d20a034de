/**
 * Applies backpressure to large uploads. They are paused while too many writes wait for their commit, and
 * continue one at a time while incomplete bodies use too much memory. The unread data stays with the clients.
 */
import type { Cancel, Clock } from "../../../base/runtime/clock.js";
import type { NodeBroker } from "../../../replica/broker.js";

/** If an upload takes longer than this to complete its turn, the next one continues too. */
const TURN_MS = 250;
/** This long after its first pause, an upload no longer waits for commits, and may then be refused. */
const WAIT_MS_MAX = 10_000;

export type WriteQueue = Pick<NodeBroker, "saturated" | "onceDrained">;

interface Pausable {
  pause(): void;
  resume(): void;
}

export class UploadQueue {
  readonly #clock: Clock;
  readonly #writes: WriteQueue;
  readonly #isCrowded: () => boolean;
  /** The uploads that wait for their turn, with the time of their first pause, oldest first. */
  readonly #waiting = new Map<Pausable, number>();
  /** The uploads whose turn has come. They are not paused again. */
  readonly #admitted = new Set<Pausable>();
  #turn: { readonly upload: Pausable; readonly endMs: number } | null = null;
  #cancelTimer: Cancel | null = null;
  #awaitsDrain = false;

  /** `isCrowded` returns whether incomplete bodies use too much memory. */
  constructor(clock: Clock, writes: WriteQueue, isCrowded: () => boolean) {
    this.#clock = clock;
    this.#writes = writes;
    this.#isCrowded = isCrowded;
  }

  /** Pauses an upload that has just received data, if the node has no capacity for more. */
  received(upload: Pausable): void {
    if (this.#admitted.has(upload) || !(this.#isCrowded() || this.#writes.saturated)) return;
    upload.pause();
    if (!this.#waiting.has(upload)) this.#waiting.set(upload, this.#clock.monotonicMs());
    this.#cancelTimer ??= this.#clock.every(TURN_MS, () => this.#advance());
    this.#advance();
  }

  /** Removes an upload that is complete, refused or aborted. */
  ended(upload: Pausable): void {
    if (this.#waiting.delete(upload)) upload.resume();
    this.#admitted.delete(upload);
    if (this.#turn?.upload === upload) this.#turn = null;
    // Continue only after the body has been submitted, because that may saturate the write queue.
    if (this.#cancelTimer !== null) this.#clock.soon(() => this.#advance());
  }

  #advance(): void {
    const nowMs = this.#clock.monotonicMs();
    const { saturated } = this.#writes;
    for (const [upload, sinceMs] of this.#waiting) {
      const isTurnFree = this.#turn === null || nowMs >= this.#turn.endMs;
      if (isTurnFree && (!saturated || nowMs - sinceMs >= WAIT_MS_MAX)) {
        this.#waiting.delete(upload);
        this.#admitted.add(upload);
        this.#turn = { upload, endMs: nowMs + TURN_MS };
      } else if (saturated || this.#isCrowded()) break;
      upload.resume();
    }
    if (this.#waiting.size === 0) {
      this.#cancelTimer?.();
      this.#cancelTimer = null;
    } else if (saturated) this.#advanceWhenDrained();
  }

  #advanceWhenDrained(): void {
    if (this.#awaitsDrain) return;
    this.#awaitsDrain = true;
    this.#writes.onceDrained(() => {
      this.#awaitsDrain = false;
      this.#clock.soon(() => this.#advance());
    });
  }
}
