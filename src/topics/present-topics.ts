/**
 * The topics that there are now, for those who remember something that depends on them: which ones a filter set matches, or messages, of
 * which nobody may get those of a topic that was deleted since.
 */
import type { StoredMessage, TopicRef } from "../state-machine/effects.js";
import type { Kept } from "./recent-batches.js";
import { TopicOrder } from "./topic-order.js";
import type { TopicDirectory } from "./topic-selection.js";

/** Names put in order before other work gets a turn: a few milliseconds. */
const NAMES_PER_TURN = 4_000;

export class PresentTopics {
  readonly directory: TopicDirectory;
  #arrivals = 0;
  #departures = 0;
  /** Built in steps when a subscriber first needs it; `#unordered` yields the remaining topics. */
  #order: TopicOrder | null = null;
  #unordered: Iterator<TopicRef> | null = null;

  constructor(directory: TopicDirectory) {
    this.directory = directory;
  }

  /** Grows when topics are created. */
  get arrivals(): number {
    return this.#arrivals;
  }

  /** Grows when topics are deleted or end. */
  get departures(): number {
    return this.#departures;
  }

  created({ name }: TopicRef): void {
    this.#arrivals += 1;
    this.#order?.add(name);
  }

  deleted({ name }: TopicRef): void {
    this.#departures += 1;
    this.#order?.remove(name);
  }

  /** Invalidates all caches that depend on the topics; they are rebuilt when needed. */
  replaced(): void {
    this.#arrivals += 1;
    this.#departures += 1;
    this.#order = null;
    this.#unordered = null;
  }

  /** The sorted names; `null` while sorting needs further turns. */
  inOrder(): TopicOrder | null {
    if (this.#order === null) {
      this.#order = new TopicOrder();
      this.#unordered = this.directory.all()[Symbol.iterator]();
    }
    for (let added = 0; this.#unordered !== null; added += 1) {
      if (added === NAMES_PER_TURN) return null;
      const { done, value } = this.#unordered.next();
      if (done === true) this.#unordered = null;
      // The iterator may yield a topic that was deleted in the meantime.
      else if (this.directory.byId(value.id) !== undefined) this.#order.add(value.name);
    }
    return this.#order;
  }

  /** The messages without those of deleted topics. */
  remaining(messages: readonly StoredMessage[]): readonly StoredMessage[] {
    return messages.filter((message) => this.#isThere(message));
  }

  /** Whether all topics of a kept batch still exist. The answer is cached until the next topic goes. */
  holdAllOf(kept: Kept): boolean {
    if (kept.topicsVersion === this.#departures) return true;
    if (!kept.batch.messages.every((message) => this.#isThere(message))) return false;
    kept.topicsVersion = this.#departures;
    return true;
  }

  #isThere({ topic }: StoredMessage): boolean {
    return this.directory.byId(topic.id) !== undefined;
  }
}
