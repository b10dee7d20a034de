/** When refused topics fill all open places, finds a later message of another topic, by which to tell whether the other broker takes any. */
import { limits } from "../../limits/limits.js";
import { type Consumer, publisherOf } from "../../state-machine/consumers/consumer-view.js";
import type { StoredMessage } from "../../state-machine/effects.js";
import { FilterSet } from "../../topics/filter-set.js";
import { hasExpired, readJobs, readPage } from "../job-reader.js";
import type { ConsumerParts } from "../parts.js";

const PAGE_MESSAGES = 2_000;

export class Scout {
  readonly #parts: ConsumerParts;
  readonly #consumer: () => Consumer | undefined;
  /** The ids of the topics that it has passed. Only the first message of a topic can go ahead without harm to its order. */
  readonly #passed = new Set<number>();
  #readThrough = 0;
  #hasFound = false;

  /** `consumer` gives `undefined` to end the search. */
  constructor(parts: ConsumerParts, consumer: () => Consumer | undefined) {
    this.#parts = parts;
    this.#consumer = consumer;
  }

  /** Gives one of another topic each time. Rejects if the store cannot be read. */
  async next(isWanted: (message: StoredMessage) => boolean): Promise<StoredMessage | undefined> {
    for (let consumer = this.#consumer(); consumer !== undefined; consumer = this.#consumer()) {
      const messages = (await this.#inTable(consumer)) ?? (await this.#inBacklog(consumer));
      if (messages === undefined) break;
      for (const message of messages) {
        const { topic, publisher, position } = message;
        if (this.#passed.has(topic.id) || publisher === publisherOf(consumer)) continue;
        if (!consumer.reads(topic.name) || hasExpired(this.#parts, message) || !isWanted(message)) continue;
        this.#passed.add(topic.id);
        if (position > (consumer.backlog?.after ?? position)) this.#readThrough = position;
        this.#hasFound = true;
        return message;
      }
      for (const { topic } of messages) if (messages.length === 1) this.#passed.add(topic.id);
    }
    // Those that were refused during an outage may be taken now.
    if (this.#hasFound) this.forget();
    return undefined;
  }

  /** The next search begins at the open jobs again. */
  forget(): void {
    this.#passed.clear();
    this.#readThrough = 0;
    this.#hasFound = false;
  }

  async #inTable(consumer: Consumer): Promise<StoredMessage[] | undefined> {
    let last = 0;
    for (const { number, topicId } of consumer.open) {
      this.#passed.add(topicId);
      last = Math.max(last, number);
    }
    for (let number = last + 1; number <= last + consumer.size; number += 1) {
      const job = consumer.job(number);
      if (job?.state !== "waiting" || job.isRedriven || this.#passed.has(job.topicId)) continue;
      const messages = [...(await readJobs(this.#parts, [job])).values()];
      if (messages.length === 0) this.#passed.add(job.topicId);
      return messages;
    }
    return undefined;
  }

  async #inBacklog({ backlog, settings }: Consumer): Promise<readonly StoredMessage[] | undefined> {
    if (backlog === null || this.#readThrough >= backlog.through) return undefined;
    const { messages, next } = await readPage(this.#parts, {
      topics: this.#parts.selection(new FilterSet(settings.filters.map((filter) => ({ filter, qos: 0 })))),
      after: Math.max(backlog.after, this.#readThrough),
      through: backlog.through,
      messagesMax: PAGE_MESSAGES,
      bytesMax: limits.pullBytesMax,
    });
    this.#readThrough = next;
    return messages;
  }
}
