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
  /**
   * The retained messages that have yet to be sent again to a remote broker that may have lost them. They are
   * listed newest first, and sent from the end.
   */
  #places: RetainedRef[];

  /**
   * Collects the retained messages to send again to a remote broker that may have lost them. It skips those
   * that the bridge has not forwarded yet, since they will be sent anyway.
   *
   * A message that came from that broker is sent back only if it would land on its original topic. It must
   * also have been received before this connection, that is, at or before the position `head`.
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
   * Limits the resend of retained messages to those that did not come from the remote broker. Call this if
   * that broker turns out to still have its data. If one of its own messages is missing there, it was then
   * deleted on purpose and must not be restored.
   */
  leaveOutIncoming(): void {
    this.#places = this.#places.filter(({ isIncoming }) => !isIncoming);
  }

  /**
   * Returns the next retained message to send again to the remote broker, without removing it from the list.
   * Skips messages that have since been replaced or cleared, so that an old value does not overwrite a newer
   * one there.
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
