/**
 * Selects the retained messages to resend to a remote broker that has lost the bridge's session, and so may
 * have lost its retained messages too.
 */
import {
  type Consumer,
  sessionNumberOf,
  unsentFrom,
} from "../../../state-machine/consumers/consumer-view.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import type { ConsumerParts } from "../parts.ts";
import type { TopicMap } from "./mapping.ts";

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
   * Collects the retained messages that a bridge sends again to a remote broker that may have lost them:
   *
   * - Local messages that the bridge has already forwarded.
   * - Messages that came from that broker on earlier connections, meaning up to sequence number `head`. They
   *   are included only if the bridge's topic mappings (`topics`) would send them back to their original
   *   topic.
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
      .map(({ topic, position, sessionNumber }) => ({
        topic: topic.name,
        position,
        isIncoming: sessionNumber === sessionNumberOf(consumer),
      }))
      .filter(isDue)
      .reverse();
  }

  /**
   * Removes the messages that originally came from the remote broker from the list of retained messages to
   * resend. Call this when that broker turns out not to have lost its data. Sending them back could then
   * restore messages that were deleted there on purpose.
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
