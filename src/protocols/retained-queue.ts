/**
 * Queues the retained messages to send at the start of an HTTP event stream. It stores only topic names, and
 * looks each message up just before sending it. A slow client therefore holds no payloads, and never receives
 * a deleted message.
 */

import { JangadaError, NO_MEMORY_FOR_CLIENTS } from "../base/errors.ts";
import { limits } from "../base/limits/limits.ts";
import { isWildcard } from "../base/topic-names/topic-name.ts";
import type { NodeBroker } from "../replica/broker.ts";
import { bodyBytes, type StoredMessage } from "../state-machine/message.ts";
import { type Filter, FilterSet } from "../topics/filter-set.ts";

/**
 * The topics that had a retained message matching a client's filters when it subscribed. Their messages are
 * still to be sent.
 */
interface Matched {
  readonly topics: readonly string[];
  /**
   * The stream position at which the client's subscription to a topic starts. Later retained messages reach
   * the client as ordinary messages, so this queue skips them.
   */
  readonly asOf: (topic: string) => number;
  /**
   * The stream position of the newest published message when the client subscribed. If it asked for past
   * messages, it receives those between `asOf` and this position.
   */
  readonly head: number;
  readonly release: () => void;
}

export class RetainedQueue {
  readonly #broker: NodeBroker;
  readonly #sinceMs: number;
  #waiting: Matched[] = [];
  /**
   * The index of the next topic whose retained message is to be sent, within the oldest queued list of
   * topics.
   */
  #at = 0;

  /** Messages that were stored before `sinceMs`, on the cluster's replicated clock, are left out. */
  constructor(broker: NodeBroker, sinceMs = 0) {
    this.#broker = broker;
    this.#sinceMs = sinceMs;
  }

  get isEmpty(): boolean {
    return this.#waiting.length === 0;
  }

  /**
   * Queues the retained messages that match a new subscription's `filters`. The subscription itself delivers
   * everything published after the stream position `asOf`, so such messages are not sent from this queue.
   * Throws `memory_full` if the node has no memory for the list.
   */
  add(filters: readonly Filter[], asOf: Matched["asOf"]): void {
    const topics = this.#matching(filters);
    if (topics.length === 0) return;
    const release = this.#broker.memory.reserveList(topics.length);
    if (release === null) throw new JangadaError("memory_full", NO_MEMORY_FOR_CLIENTS);
    this.#waiting.push({ topics, asOf, head: this.#broker.head, release });
    const total = this.#waiting.reduce((sum, matched) => sum + matched.topics.length, 0);
    // Each call adds a list of topics, and the lists may overlap. Once they are too long in total, merge them
    // without duplicates, so that repeated subscribing cannot grow the queue without bound.
    if (total > limits.retainedMessagesMax) this.#merge(asOf);
  }

  /**
   * Takes the next batch of retained messages from the queue, looking at up to `messagesMax` topics and
   * stopping at a size limit. Messages that were deleted or no longer match `filters` are skipped, so the
   * batch may be empty while more are queued. A large message gets a batch of its own, so that it can be
   * encoded once for all clients.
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
      if (message === undefined || this.#isDeliveredBySubscription(message, matched)) continue;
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

  /**
   * Returns whether the client also gets this retained message as an ordinary message, so that sending it
   * from this queue would duplicate it. That is so in two cases:
   *
   * - It was published after the client subscribed, which was at the stream position `head`.
   * - It is among the past messages that the client asked for, those after `asOf`, and retention has not
   *   deleted it from the topic's history.
   */
  #isDeliveredBySubscription({ position, topic }: StoredMessage, { asOf, head }: Matched): boolean {
    const start = asOf(topic.name);
    if (position <= start || position > head) return position > start;
    return (
      this.#broker.messages.trimmedThrough(
        new FilterSet([{ filter: topic.name, qos: 0 }]),
        position - 1,
        position,
      ) < position
    );
  }

  /**
   * Returns the matching topics that have a retained message. It scans the retained messages only if a filter
   * has a wildcard.
   */
  #matching(filters: readonly Filter[]): readonly string[] {
    const set = new FilterSet(filters);
    if (!set.filters.some(({ filter }) => isWildcard(filter))) {
      return set.filters.flatMap(({ filter }) => (this.#lookUp(filter) === undefined ? [] : [filter]));
    }
    const messages = this.#broker.messages.retained(set);
    return messages.filter(({ timestampMs }) => timestampMs >= this.#sinceMs).map(({ topic }) => topic.name);
  }

  #step(matched: Matched): void {
    this.#at += 1;
    if (this.#at < matched.topics.length) return;
    this.#waiting.shift()?.release();
    this.#at = 0;
  }

  #lookUp(topic: string): StoredMessage | undefined {
    return this.#broker.messages.retained(topic).find(({ timestampMs }) => timestampMs >= this.#sinceMs);
  }

  #merge(asOf: Matched["asOf"]): void {
    const topics = new Set<string>();
    for (const [index, matched] of this.#waiting.entries()) {
      for (const topic of index === 0 ? matched.topics.slice(this.#at) : matched.topics) topics.add(topic);
    }
    this.clear();
    // Reserve memory for the merged list of topics. Keep the list even if the reservation fails, because it
    // is no larger than the lists that it replaces.
    const release = this.#broker.memory.reserveList(topics.size) ?? (() => undefined);
    this.#waiting = [{ topics: [...topics], asOf, head: this.#broker.head, release }];
  }
}
