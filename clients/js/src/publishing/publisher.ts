/** Implements the client's methods that publish: chooses each one's route, and sends it in call order. */

import { refuse } from "../base/options.ts";
import type { AnySchema, TopicDeclaration } from "../messages/schema.ts";
import { topicPath } from "../requests/address.ts";
import type { WaitOptions, Writer } from "../writes/writer.ts";
import { Batcher } from "./batcher.ts";
import { withDeclared, withDeclaredMessages } from "./declared-writes.ts";
import {
  cancelRequest,
  type Delayed,
  type DelayOptions,
  delayedIn,
  delayQuery,
  isDelayed,
  isScheduled,
  type NoDelay,
} from "./delays.ts";
import {
  type BatchOptions,
  batchIn,
  type CallOptions,
  type Payload,
  type Publish,
  type Published,
  type PublishedBatch,
  type PublishOptions,
  publishedIn,
  publishLines,
  publishOne,
} from "./publishing.ts";
import {
  type AnyPublish,
  type Committed,
  commit,
  delayedQueue,
  onlyResult,
  queuesOf,
  type Transaction,
  transactionRequest,
} from "./transactions.ts";

export type AnyBatch = BatchOptions & (DelayOptions | NoDelay) & AnySchema;

export class Publisher {
  readonly #writer: Writer;
  readonly #topics: TopicDeclaration | undefined;
  readonly #batcher: Batcher;

  /** The publisher of a view shares its batches with that of its client, `parent`. */
  constructor(writer: Writer, topics: TopicDeclaration | undefined, parent?: Publisher) {
    this.#topics = topics;
    this.#writer = writer;
    this.#batcher = parent === undefined ? new Batcher(writer.nodes) : parent.#batcher;
  }

  async publish(topic: string, payload: unknown, options: AnyPublish): Promise<Published | Delayed> {
    if ("ifVersion" in options || isScheduled(options)) {
      const parts = { publish: [{ ...options, topic, payload: payload as Payload }] };
      return onlyResult(await this.commit(parts, options));
    }
    const prepare = (): Promise<Publish> =>
      publishOne(payload, withDeclared(this.#topics, topic, options, payload));
    return isDelayed(options)
      ? this.#publishLater(topic, prepare, options)
      : this.publishNow(topic, prepare, options);
  }

  async publishNow(
    topic: string,
    prepare: () => Promise<Publish>,
    options: PublishOptions,
  ): Promise<Published> {
    // A generated reply topic takes no batches.
    if (!topic || /^\$reply\//.test(topic))
      return publishedIn(await this.#sendAlone(topic, prepare, options));
    const hasCallersKey = (options.idempotencyKey ?? null) !== null;
    return this.#writer.enqueue([topic], options, { prepare }, (write, publish, queue) =>
      this.#batcher.deliver(write, topic, publish, hasCallersKey, queue),
    );
  }

  async publishBatch(
    topic: string,
    payloads: readonly unknown[],
    options: AnyBatch,
  ): Promise<PublishedBatch | Delayed> {
    if ("ifVersion" in options || isScheduled(options))
      refuse("a batch takes no condition and no schedule: use transaction");
    const prepare = (): Promise<Publish> =>
      publishLines(payloads, withDeclared(this.#topics, topic, options));
    if (isDelayed(options)) return this.#publishLater(topic, prepare, options);
    return batchIn(await this.#sendAlone(topic, prepare, options));
  }

  commit(parts: Transaction, options: CallOptions): Promise<Committed> {
    return this.#writer.run(queuesOf(parts), options, {
      prepare: () => transactionRequest(withDeclaredMessages(this.#topics, parts), options),
      send: commit,
    });
  }

  cancelDelayed(topic: string, key: string, options: WaitOptions): Promise<unknown> {
    return this.#writer.run(delayedQueue(topic, key), options, {
      prepare: () => ({}),
      send: (ask, _, timeoutMs) => ask(cancelRequest(topic, key), timeoutMs),
    });
  }

  #sendAlone(topic: string, prepare: () => Promise<Publish>, options: CallOptions): Promise<unknown> {
    const path = topicPath(topic, "/messages");
    return this.#writer.run([topic], options, {
      prepare,
      send: (ask, publish, timeoutMs) => ask({ ...publish, path }, timeoutMs),
    });
  }

  #publishLater(
    topic: string,
    prepare: () => Promise<Publish>,
    options: CallOptions & DelayOptions,
  ): Promise<Delayed> {
    const path = topicPath(topic, "/messages");
    return this.#writer.run(delayedQueue(topic, options.key), options, {
      prepare,
      send: async (ask, publish, timeoutMs) => {
        const query = { ...publish.query, ...delayQuery(options) };
        return delayedIn(await ask({ ...publish, path, query }, timeoutMs));
      },
    });
  }
}
