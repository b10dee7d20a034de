/** Records what became of the messages that left a shared subscription without a worker's acceptance. */
import { limits } from "../../base/limits/limits.ts";
import { type DropReason, dropAt } from "../drops.ts";
import { QueueHistory } from "../queue-history.ts";
import { type DropCause, type DropCounts, NOTHING_DROPPED } from "./drop-counts.ts";
import { GroupLetters } from "./group-letters.ts";
import type { SharedTally } from "./shared-tally.ts";
import { Suspects } from "./suspects.ts";

/** A message, by where it is stored. */
export interface Place {
  readonly position: number;
  readonly topicId: number;
}

export class Outcomes {
  readonly history: QueueHistory;
  readonly suspects = new Suspects();
  dropped: DropCounts = NOTHING_DROPPED;
  /** It is `null` until the first message is set aside. */
  dead: GroupLetters | null = null;
  readonly #tally: SharedTally;
  readonly #ownerOf: () => { readonly user: string; readonly isKept: boolean };

  constructor(tally: SharedTally, ownerOf: () => { readonly user: string; readonly isKept: boolean }) {
    this.history = new QueueHistory(tally.isRecording);
    this.#tally = tally;
    this.#ownerOf = ownerOf;
  }

  isRedriven(position: number): boolean {
    return this.dead?.redriven.has(position) === true;
  }

  /** Returns the name of a message's topic. For a redriven dead letter, it is that of the original message. */
  topicOf({ position, topicId }: Place): string | undefined {
    return this.dead?.redriven.get(position) ?? this.#tally.topicNameOf(topicId);
  }

  count(cause: DropCause, messages: number): void {
    if (messages === 0 || !this.#tally.isCounting()) return;
    const dropped = { ...this.dropped };
    dropped[cause] += messages;
    this.dropped = dropped;
  }

  /** Counts one dropped message, and records it for traces. */
  drop(position: number, cause: DropCause, reason: DropReason, isCertain: boolean): void {
    this.count(cause, 1);
    this.history.noteDrop(dropAt(position, reason, isCertain, this.#tally.nowMs()));
  }

  /**
   * Has the leader write a dead letter for a message. If the user has too many shared subscriptions with dead
   * letters, the message is dropped instead, because any reader could otherwise create topics without limit.
   */
  setAside({ position, topicId }: Place, reason: string, attempt = this.#attemptAt(position)): void {
    const dead = this.dead ?? this.#beginLetters();
    if (dead === null) this.drop(position, "undeliverable", "discarded", false);
    else
      dead.dying.set(position, { position, topicId, attempt, reason, isRedriven: this.isRedriven(position) });
  }

  /** Forgets a message that is no longer queued or in flight. `isSuccess` tells whether a worker accepted it. */
  finished(position: number, isSuccess: boolean): void {
    this.suspects.finished(position, isSuccess);
    this.dead?.redriven.delete(position);
  }

  /** Replaces the record of dead letters, and updates the counts of their owners. */
  setLetters(dead: GroupLetters | null): void {
    const { letterOwners } = this.#tally;
    for (const [letters, change] of [
      [this.dead, -1],
      [dead, 1],
    ] as const) {
      if (letters === null) continue;
      const count = (letterOwners.get(letters.owner) ?? 0) + change;
      if (count === 0) letterOwners.delete(letters.owner);
      else letterOwners.set(letters.owner, count);
    }
    this.dead = dead;
  }

  #attemptAt(position: number): number {
    return (this.suspects.at(position)?.disconnects ?? 0) + 1;
  }

  #beginLetters(): GroupLetters | null {
    const { user, isKept } = this.#ownerOf();
    if (isKept || (this.#tally.letterOwners.get(user) ?? 0) < limits.sharesWithLettersPerUserMax)
      this.setLetters(new GroupLetters(user));
    return this.dead;
  }
}
