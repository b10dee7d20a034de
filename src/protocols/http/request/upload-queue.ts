/**
 * Applies backpressure to large uploads. They are paused while too many writes wait for their commit, and
 * continue one at a time while incomplete bodies use too much memory. The unread data stays with the clients.
 *
 * An upload over a slow link would spend its turn waiting for data, and a few of those each second would
 * delay all others. Its turn therefore ends early, if the memory suffices to complete the next upload too.
 */
import type { Cancel, Clock } from "../../../base/runtime/clock.js";
import type { NodeBroker } from "../../../replica/broker.js";

/** If an upload takes longer than this to complete its turn, the next one continues too. */
const TURN_MS = 250;
/** The interval at which the progress of the current turn is checked. */
const TICK_MS = 10;
/** An upload that receives less than this between two ticks is limited by its client or its link. */
const TICK_BYTES_MIN = 16 * 1024;
/**
 * The number of such ticks in a row after which an upload counts as slow. One is not enough, because a busy
 * node can run a timer before it has read from the socket.
 */
const SLOW_TICKS = 2;
/** This long after its first pause, an upload no longer waits for commits, and may then be refused. */
const WAIT_MS_MAX = 10_000;

export type WriteQueue = Pick<NodeBroker, "saturated" | "onceDrained">;

interface Pausable {
  pause(): void;
  resume(): void;
}

/** The memory for incomplete bodies. */
export interface BodyMemory {
  /** Returns whether they use so much that uploads must take turns. */
  isCrowded(): boolean;
  /** Returns by how much they can grow before an upload is refused. */
  freeBytes(): number;
}

interface Waiting {
  /** The time of the upload's first pause. */
  readonly sinceMs: number;
  readonly missingBytes: number;
}

interface Turn {
  readonly upload: Pausable;
  readonly endMs: number;
  /** The bytes that the upload was missing at the last tick. */
  missingBytes: number;
  slowTicks: number;
}

export class UploadQueue {
  readonly #clock: Clock;
  readonly #writes: WriteQueue;
  readonly #memory: BodyMemory;
  /** The uploads that wait for their turn, oldest first. */
  readonly #waiting = new Map<Pausable, Waiting>();
  /** The uploads whose turn has come, with the bytes that they are missing. They are not paused again. */
  readonly #admitted = new Map<Pausable, number>();
  #turn: Turn | null = null;
  #cancelTimer: Cancel | null = null;
  #awaitsDrain = false;

  constructor(clock: Clock, writes: WriteQueue, memory: BodyMemory) {
    this.#clock = clock;
    this.#writes = writes;
    this.#memory = memory;
  }

  /**
   * Pauses an upload that has just received data, if the node has no capacity for more. `missingBytes` is the
   * most that it can still receive.
   */
  received(upload: Pausable, missingBytes: number): void {
    if (this.#admitted.has(upload)) {
      this.#admitted.set(upload, missingBytes);
      return;
    }
    if (!(this.#memory.isCrowded() || this.#writes.saturated)) return;
    upload.pause();
    const sinceMs = this.#waiting.get(upload)?.sinceMs ?? this.#clock.monotonicMs();
    this.#waiting.set(upload, { sinceMs, missingBytes });
    this.#cancelTimer ??= this.#clock.every(TICK_MS, () => this.#tick());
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

  #tick(): void {
    const turn = this.#turn;
    if (turn !== null) {
      const missingBytes = this.#admitted.get(turn.upload) ?? 0;
      turn.slowTicks = turn.missingBytes - missingBytes < TICK_BYTES_MIN ? turn.slowTicks + 1 : 0;
      turn.missingBytes = missingBytes;
    }
    this.#advance();
  }

  /** Returns whether the current turn has ended for the next upload, which is missing `missingBytes`. */
  #isTurnFree(missingBytes: number, nowMs: number): boolean {
    if (this.#turn === null || nowMs >= this.#turn.endMs) return true;
    if (this.#turn.slowTicks < SLOW_TICKS || this.#writes.saturated) return false;
    let neededBytes = missingBytes;
    for (const bytes of this.#admitted.values()) neededBytes += bytes;
    return neededBytes <= this.#memory.freeBytes();
  }

  #advance(): void {
    const nowMs = this.#clock.monotonicMs();
    const { saturated } = this.#writes;
    for (const [upload, { sinceMs, missingBytes }] of this.#waiting) {
      if (this.#isTurnFree(missingBytes, nowMs) && (!saturated || nowMs - sinceMs >= WAIT_MS_MAX)) {
        this.#waiting.delete(upload);
        this.#admitted.set(upload, missingBytes);
        this.#turn = { upload, endMs: nowMs + TURN_MS, missingBytes, slowTicks: 0 };
      } else if (saturated || this.#memory.isCrowded()) break;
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
