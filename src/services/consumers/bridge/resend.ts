/**
 * Selects the retained messages to resend to a remote broker that has lost the bridge's session, and so may
 * have lost its retained messages too.
 */
import { type Consumer, publisherOf, unsentFrom } from "../../../state-machine/consumers/consumer-view.js";
import type { StoredMessage } from "../../../state-machine/effects.js";
import type { ConsumerParts } from "../parts.js";
import type { TopicMap } from "./mapping.js";

interface RetainedRef {
  readonly topic: string;
  readonly position: number;
  /** Whether the message was originally received through this bridge. */
  readonly isIncoming: boolean;
}

export class Resend {
  readonly #parts: ConsumerParts;
  /** The retained messages still to be resent, newest first. */
  #places: RetainedRef[];

  /**
   * Collects the retained messages to resend to the remote broker. Those still waiting to be forwarded
   * normally are left out.
   *
   * A message that originally came from the remote broker is included only if it maps back to the same remote
   * topic and predates this connection. `head` is the position of the newest local message when the bridge
   * connected.
   */
  constructor(parts: ConsumerParts, consumer: Consumer, topics: TopicMap, head: number) {
    const unsent = unsentFrom(consumer, Number.POSITIVE_INFINITY);
    const isDue = ({ topic, position, isIncoming }: RetainedRef): boolean =>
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

  /**
   * Removes the retained messages that originally came from the remote broker from the list to resend. Call
   * this if that broker has not lost its data. Resending them could then only bring back messages that were
   * deliberately deleted there.
   */
  leaveOutIncoming(): void {
    this.#places = this.#places.filter(({ isIncoming }) => !isIncoming);
  }

  /**
   * Returns the next message to resend without removing it. Skips messages that are no longer their topic's
   * retained message, so that an old value never follows a newer one.
   */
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
