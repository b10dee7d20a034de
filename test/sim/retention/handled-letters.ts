/**
 * Tracks which dead letters retention may remove at any time: those that were discarded, and those whose redrive has
 * ended. It asks the reference state machine about each letter, whose answers the books of consumers and groups check.
 */
import { DEAD_TOPIC_OF_SCHEMAS } from "../../../src/base/topic-names/topic-name.ts";
import { deadTopicOf } from "../../../src/state-machine/consumers/consumer-view.ts";
import type { Applied } from "../../../src/state-machine/effects.ts";
import type { Machine } from "../../../src/state-machine/machine.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { isDeadLetter } from "../checkers/ledger.ts";

export class HandledLetters {
  /** The handled letters, by position. */
  readonly handled = new Map<number, StoredMessage>();
  readonly #machine: Machine;
  readonly #unhandled = new Set<StoredMessage>();

  constructor(machine: Machine) {
    this.#machine = machine;
  }

  applied({ effects }: Applied): void {
    for (const effect of effects)
      if (effect.kind === "append")
        for (const it of effect.messages.filter(isDeadLetter)) this.#unhandled.add(it);
    for (const letter of this.#unhandled) {
      if (!this.#isHandled(letter)) continue;
      this.#unhandled.delete(letter);
      this.handled.set(letter.position, letter);
    }
  }

  #isHandled({ topic, position, timestampMs }: StoredMessage): boolean {
    const { consumers, shares, refusals } = this.#machine;
    if (topic.name === DEAD_TOPIC_OF_SCHEMAS) return !refusals.letters.isDead(position);
    for (const consumer of consumers.all()) {
      if (deadTopicOf(consumer.name) !== topic.name || consumer.createdAtMs > timestampMs) continue;
      return !consumer.isDead(position) && !consumer.awaitsRedrive(position) && !consumer.jobAt(position);
    }
    for (const { deadTopic, outcomes } of shares.byNumber.values()) {
      if (deadTopic !== topic.name || outcomes.dead === null) continue;
      const { letters, redriven, dying } = outcomes.dead;
      const isSettled = position <= letters.cursor || letters.isSettled(position);
      return isSettled && !redriven.has(position) && !dying.has(position);
    }
    return false;
  }
}
