/** A broker that has lost the bridge's session may have lost its retained messages too. These are the ones to send again. */
import { type Consumer, publisherOf } from "../../state-machine/consumers/consumer-view.js";
import type { StoredMessage } from "../../state-machine/effects.js";
import type { ConsumerParts } from "../parts.js";

export class Resend {
  readonly #parts: ConsumerParts;
  /** Newest first. */
  readonly #places: (readonly [topic: string, position: number])[];

  /** Leaves out what came in by the bridge, and what has yet to go out as a job. */
  constructor(parts: ConsumerParts, consumer: Consumer) {
    let unsentFrom = (consumer.backlog?.after ?? Number.POSITIVE_INFINITY) + 1;
    for (const { position } of consumer.open) unsentFrom = Math.min(unsentFrom, position);
    this.#parts = parts;
    this.#places = parts
      .machine()
      .retainedMatching(consumer.settings.filters, parts.clock.nowMs())
      .filter(({ position, publisher }) => position < unsentFrom && publisher !== publisherOf(consumer))
      .filter(({ topic, position }) => position < consumer.oldestOf(topic.id))
      .map(({ topic, position }) => [topic.name, position] as const)
      .reverse();
  }

  /** The next one that is still its topic's retained message, so that none follows a newer value. */
  peek(consumer: Consumer): StoredMessage | undefined {
    const { machine, clock } = this.#parts;
    for (let place = this.#places.at(-1); place !== undefined; place = this.#places.at(-1)) {
      const present = machine().retained(place[0], clock.nowMs());
      if (present?.position === place[1] && consumer.reads(place[0])) return present;
      this.shift();
    }
    return undefined;
  }

  shift(): void {
    this.#places.pop();
  }
}
