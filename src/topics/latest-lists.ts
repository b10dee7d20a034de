/**
 * Limits the memory that the position lists of all latest-value rounds use. At the limit, large rounds wait
 * until others have ended. So that slow clients cannot keep them waiting, those clients' rounds are cut short.
 */
import type { Cancel, Clock } from "../base/runtime/clock.ts";
import { LatestMessages } from "./latest-messages.ts";
import type { Steps } from "./latest-search.ts";

/** How long a slow client may keep its list while other rounds wait. */
const HOLD_MS = 1_000;
/** The fraction of the memory that the messages which rounds share may take. */
const MESSAGES_RATIO = 1 / 2;

export interface ListUser {
  /** Tries again to begin the round that waited for memory. */
  retryRound(nowMs: number): void;
  /** Ends a large round that began by `startedByMs` and waits for its client. The next one sends the rest. */
  endStalledRound(startedByMs: number): void;
}

export class LatestLists {
  /** The search of many topics that is in progress. */
  search: Steps<void> | null = null;
  /** The stored messages that the current large rounds have read. They are dropped when the last of those ends. */
  readonly messages: LatestMessages;
  readonly #clock: Clock;
  readonly #bytesMax: number;
  readonly #users: () => Iterable<ListUser>;
  readonly #waiting = new Set<ListUser>();
  #bytes = 0;
  #cancelTimer: Cancel | null = null;

  constructor(clock: Clock, bytesMax: number, users: () => Iterable<ListUser>) {
    this.#clock = clock;
    this.#bytesMax = bytesMax;
    this.#users = users;
    this.messages = new LatestMessages(MESSAGES_RATIO * bytesMax);
  }

  get bytes(): number {
    return this.#bytes + this.messages.bytes;
  }

  get isFull(): boolean {
    return this.bytes >= this.#bytesMax;
  }

  /** Returns whether a round whose list has `ownBytes` is large, and another large round is in progress. */
  hasOthersBeside(ownBytes: number): boolean {
    return ownBytes > 0 && this.#bytes > ownBytes;
  }

  add(bytes: number): void {
    this.#bytes += bytes;
  }

  free(bytes: number): void {
    this.#bytes -= bytes;
    if (this.#bytes === 0) this.messages.clear();
    if (this.isFull || this.#waiting.size === 0) return;
    const nowMs = this.#clock.monotonicMs();
    for (const user of this.#waiting) user.retryRound(nowMs);
    this.#waiting.clear();
  }

  wait(user: ListUser): void {
    this.#waiting.add(user);
    this.#cancelTimer ??= this.#clock.every(HOLD_MS, () => this.#endStalledRounds());
  }

  stopWaiting(user: ListUser): void {
    this.#waiting.delete(user);
  }

  stopTimer(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }

  #endStalledRounds(): void {
    if (this.#waiting.size === 0) {
      this.stopTimer();
      return;
    }
    const startedByMs = this.#clock.monotonicMs() - HOLD_MS;
    for (const user of this.#users()) user.endStalledRound(startedByMs);
  }
}
