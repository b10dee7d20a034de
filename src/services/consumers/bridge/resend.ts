/** A broker that has lost the bridge's session may have lost its retained messages too. These are the ones to send again. */
import { type Consumer, publisherOf, unsentFrom } from "../../../state-machine/consumers/consumer-view.js";
import type { StoredMessage } from "../../../state-machine/effects.js";
import type { ConsumerParts } from "../parts.js";
import type { TopicMap } from "./mapping.js";

interface Place {
  readonly topic: string;
  readonly position: number;
  /** It came in by the bridge. */
  readonly isIncoming: boolean;
}

export class Resend {
  readonly #parts: ConsumerParts;
  /** Newest first. */
  #places: Place[];

  /** Leaves out what has yet to go out as a job, and what came in after `head` or from another topic than it would go to. */
  constructor(parts: ConsumerParts, consumer: Consumer, topics: TopicMap, head: number) {
    const unsent = unsentFrom(consumer, Number.POSITIVE_INFINITY);
    const isDue = ({ topic, position, isIncoming }: Place): boolean =>
      isIncoming ? position <= head && topics.localOf(topics.remoteOf(topic)) === topic : position < unsent;
    this.#parts = parts;
    this.#places = parts
      .machine()
      .retained.matching(consumer.settings.filters, parts.clock.nowMs())
      .filter(({ topic, position }) => position < consumer.oldestOf(topic.id))
      .map(({ topic, position, publisher }) => ({
        topic: topic.name,
        position,
        isIncoming: publisher === publisherOf(consumer),
      }))
      .filter(isDue)
      .reverse();
  }

  /** A broker that still has its data lacks such a message only because it was deleted there. */
  leaveOutIncoming(): void {
    this.#places = this.#places.filter(({ isIncoming }) => !isIncoming);
  }

  /** The next one that is still its topic's retained message, so that none follows a newer value. */
  peek(consumer: Consumer): StoredMessage | undefined {
    const { machine, clock } = this.#parts;
    for (let place = this.#places.at(-1); place !== undefined; place = this.#places.at(-1)) {
      const present = machine().retainedOf(place.topic, clock.nowMs());
      if (present?.position === place.position && consumer.reads(place.topic)) return present;
      this.shift();
    }
    return undefined;
  }

  shift(): void {
    this.#places.pop();
  }
}
