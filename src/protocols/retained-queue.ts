/**
 * Retained messages that a client has still to be sent: after SUBSCRIBE (MQTT-3.3.1-6), before an SSE stream that asks for them. It keeps topic names, not messages: each is looked
 * up when its turn comes, so that a slow client holds no payloads, and a deleted message does not come back.
 */

import { JangadaError, NO_MEMORY_FOR_CLIENTS } from "../base/errors.js";
import { limits } from "../base/limits/limits.js";
import { isWildcard } from "../base/topic-names/topic-name.js";
import type { Broker } from "../replica/broker.js";
import { bodyBytes, type StoredMessage } from "../state-machine/effects.js";
import { type Filter, FilterSet } from "../topics/filter-set.js";

/** The topics that matched the filters of one chunk's SUBSCRIBEs. */
interface Matched {
  readonly topics: readonly string[];
  /** Where the reader's stream begins; messages retained later come in it. */
  readonly asOf: number;
  /** The head at that time. It is above `asOf` for a stream that begins in the past. */
  readonly head: number;
  readonly release: () => void;
}

export class RetainedQueue {
  readonly #broker: Broker;
  #waiting: Matched[] = [];
  /** Index of the next topic in `#waiting[0]`. */
  #at = 0;

  constructor(broker: Broker) {
    this.#broker = broker;
  }

  get isEmpty(): boolean {
    return this.#waiting.length === 0;
  }

  /** Adds the retained messages that match `filters` now; those above position `asOf` come live. Throws `memory_full`. */
  add(filters: readonly Filter[], asOf: number): void {
    const topics = this.#matching(filters);
    if (topics.length === 0) return;
    const release = this.#broker.memory.reserveList(topics.length);
    if (release === null) throw new JangadaError("memory_full", NO_MEMORY_FOR_CLIENTS);
    this.#waiting.push({ topics, asOf, head: this.#broker.head, release });
    const total = this.#waiting.reduce((sum, matched) => sum + matched.topics.length, 0);
    // Bounds the queue of a client that keeps subscribing without reading: one entry a topic.
    if (total > limits.retainedMessagesMax) this.#merge(asOf);
  }

  /**
   * The next retained messages that `filters` still match, up to `messagesMax` topics or one page of bytes.
   * The result may be empty although the queue is not. A large message comes alone, so that streams can share
   * its encoding.
   */
  next(messagesMax: number, filters: FilterSet): readonly StoredMessage[] {
    const messages: StoredMessage[] = [];
    let bytes = 0;
    for (let looked = 0; looked < messagesMax && bytes < limits.catchUpPageBytesMax; looked += 1) {
      const matched = this.#waiting[0];
      const topic = matched?.topics[this.#at];
      if (matched === undefined || topic === undefined) break;
      const message = filters.matches(topic) ? this.#lookUp(topic) : undefined;
      const isLarge = (message?.payload.length ?? 0) >= limits.sharedPayloadBytesMin;
      if (isLarge && messages.length > 0) break;
      this.#step(matched);
      if (message === undefined || this.#comesInItsPlace(message, matched)) continue;
      if (isLarge) return [message];
      messages.push(message);
      bytes += bodyBytes(message);
    }
    return messages;
  }

  clear(): void {
    for (const { release } of this.#waiting) release();
    this.#waiting = [];
    this.#at = 0;
  }

  /** A retained message outlives the history of its topic, and a replay would then not bring it. */
  #comesInItsPlace({ position, topic }: StoredMessage, { asOf, head }: Matched): boolean {
    if (position <= asOf || position > head) return position > asOf;
    return (
      this.#broker.messages.trimmedThrough(
        new FilterSet([{ filter: topic.name, qos: 0 }]),
        position - 1,
        position,
      ) < position
    );
  }

  /** Only wildcards need a scan of the retained messages. */
  #matching(filters: readonly Filter[]): readonly string[] {
    const set = new FilterSet(filters);
    if (!set.filters.some(({ filter }) => isWildcard(filter))) {
      return set.filters.flatMap(({ filter }) => (this.#lookUp(filter) === undefined ? [] : [filter]));
    }
    return this.#broker.messages.retained(set).map((message) => message.topic.name);
  }

  #step(matched: Matched): void {
    this.#at += 1;
    if (this.#at < matched.topics.length) return;
    this.#waiting.shift()?.release();
    this.#at = 0;
  }

  #lookUp(topic: string): StoredMessage | undefined {
    return this.#broker.messages.retained(topic)[0];
  }

  #merge(asOf: number): void {
    const topics = new Set<string>();
    for (const [index, matched] of this.#waiting.entries()) {
      for (const topic of index === 0 ? matched.topics.slice(this.#at) : matched.topics) topics.add(topic);
    }
    this.clear();
    // The merged list is no longer than those that it replaces.
    const release = this.#broker.memory.reserveList(topics.size) ?? (() => undefined);
    this.#waiting = [{ topics: [...topics], asOf, head: this.#broker.head, release }];
  }
}
