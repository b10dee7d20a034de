/** Implements the client's methods that publish: chooses each one's route, and sends it in call order. */
import { topicPath } from "./address.js";
import type { AskWithFailover } from "./ask.js";
import { Batcher } from "./batcher.js";
import {
  checkDelaySupport,
  checkEventSupport,
  type Delayed,
  type DelayOptions,
  delayedIn,
  delayQuery,
  isDelayed,
  isScheduled,
  type NoDelay,
} from "./delays.js";
import { refuse } from "./options.js";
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
} from "./publishing.js";
import type { RequestLocal } from "./request-local.js";
import type { AnySchema } from "./schema.js";
import {
  type AnyPublish,
  type Committed,
  commit,
  delayedQueue,
  onlyResult,
  queuesOf,
  type Transaction,
  transactionRequest,
} from "./transactions.js";
import type { Placement } from "./write.js";
import { isOrdered, type WaitOptions, type WriteOrder } from "./write-order.js";

export type AnyBatch = BatchOptions & (DelayOptions | NoDelay) & AnySchema;

/** The calls for a delayed message are never concurrent, because each replaces the previous one with its key. */
const ONE_AT_A_TIME = { isConcurrent: false };

export class Publisher {
  readonly #order: RequestLocal<WriteOrder>;
  readonly #batcher = new Batcher(({ ask, topic, publishes, signal, endsAtMs }) =>
    this.#checkEventSupport(ask, topic, publishes, { signal, timeoutMs: endsAtMs - performance.now() }),
  );
  #supportsDelays = false;

  constructor(order: RequestLocal<WriteOrder>) {
    this.#order = order;
  }

  async publish(topic: string, payload: Payload, options: AnyPublish): Promise<Published | Delayed> {
    if ("ifVersion" in options || isScheduled(options)) {
      const parts = { publish: [{ ...options, topic, payload }] };
      return onlyResult(await this.commit(parts, options, isDelayed(options) ? ONE_AT_A_TIME : {}));
    }
    const prepare = (): Promise<Publish> => publishOne(payload, options);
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
    const isAlone = !topic || /^\$reply\//.test(topic) || !isOrdered(options);
    if (isAlone) return publishedIn(await this.#sendAlone(topic, prepare, options));
    return this.#batcher.publish(this.#order.current, String(topic), prepare, options);
  }

  async publishBatch(
    topic: string,
    payloads: readonly Payload[],
    options: AnyBatch,
  ): Promise<PublishedBatch | Delayed> {
    if ("ifVersion" in options || isScheduled(options))
      refuse("a batch takes no condition and no schedule: use transaction");
    const prepare = (): Promise<Publish> => publishLines(payloads, options);
    if (isDelayed(options)) return this.#publishLater(topic, prepare, options);
    return batchIn(await this.#sendAlone(topic, prepare, options));
  }

  commit(parts: Transaction, options: CallOptions, placement: Placement = {}): Promise<Committed> {
    return this.#order.current.run(queuesOf(parts), options, {
      ...placement,
      prepare: () => transactionRequest(parts, options),
      send: commit,
    });
  }

  cancelDelayed(topic: string, key: string, options: WaitOptions): Promise<unknown> {
    return this.#order.current.run(delayedQueue(topic, key), options, {
      ...ONE_AT_A_TIME,
      prepare: () => ({}),
      send: (ask, _, timeoutMs) => cancel(ask, topic, key, { ...options, timeoutMs }),
    });
  }

  #sendAlone(topic: string, prepare: () => Promise<Publish>, options: CallOptions): Promise<unknown> {
    const path = topicPath(topic, "/messages");
    return this.#order.current.run([topic], options, {
      prepare,
      send: async (ask, publish, timeoutMs) => {
        await this.#checkEventSupport(ask, topic, [publish], { ...options, timeoutMs });
        return ask({ ...publish, path }, timeoutMs);
      },
    });
  }

  #publishLater(
    topic: string,
    prepare: () => Promise<Publish>,
    options: CallOptions & DelayOptions,
  ): Promise<Delayed> {
    const path = topicPath(topic, "/messages");
    return this.#order.current.run(delayedQueue(topic, options.key), options, {
      ...ONE_AT_A_TIME,
      prepare,
      send: async (ask, publish, timeoutMs) => {
        if (!this.#supportsDelays)
          await checkDelaySupport((key) => cancel(ask, topic, key, { ...options, timeoutMs }));
        this.#supportsDelays = true;
        const query = { ...publish.query, ...delayQuery(options) };
        return delayedIn(await ask({ ...publish, path, query }, timeoutMs));
      },
    });
  }

  /**
   * Throws `unsupported` if a publish uses the `event` or `end` option on a cluster so old that it would
   * ignore them. Those options were released together with delayed messages, so this reuses the check for
   * delayed message support.
   */
  async #checkEventSupport(
    ask: AskWithFailover,
    topic: string,
    publishes: readonly Publish[],
    options: WaitOptions,
  ): Promise<void> {
    const needsCheck = ({ query: { event, end } }: Publish): boolean => event !== undefined || end === true;
    if (this.#supportsDelays || !publishes.some(needsCheck)) return;
    await checkEventSupport((key) => cancel(ask, topic, key, options));
    this.#supportsDelays = true;
  }
}

function cancel(
  ask: AskWithFailover,
  topic: string,
  key: string,
  { signal, timeoutMs }: WaitOptions,
): Promise<unknown> {
  return ask({ method: "DELETE", path: "delayed", query: { topic, key }, signal }, timeoutMs);
}
