/** The part of the class `Jangada` that publishes messages and changes retained values. */

import { JangadaError, withUnknownOutcome } from "./base/errors.ts";
import type { ClientParts } from "./client-parts.ts";
import { ClientReading } from "./client-reading.ts";
import type { AnyTopics, FiltersOf, Received, ValueFor } from "./messages/declared-types.ts";
import { TopicMessage } from "./messages/message.ts";
import {
  type AnySchema,
  checked,
  type InputOf,
  type NoSchema,
  type OutputOf,
  type Read,
  type Returned,
  type Schema,
  type TopicDeclaration,
  type WithSchema,
  type Written,
} from "./messages/schema.ts";
import {
  type AnyMessage,
  type IfDeclared,
  type MergePatch,
  type PayloadOf,
  type Publishing,
  withDeclared,
} from "./publishing/declared-writes.ts";
import type { Delayed, DelayOptions, NoDelay } from "./publishing/delays.ts";
import { PATCH_OPTIONS, type PatchOptions, patch } from "./publishing/patching.ts";
import type { AnyBatch } from "./publishing/publisher.ts";
import {
  type BatchOptions,
  CALL_OPTIONS,
  type CallOptions,
  jsonOf,
  type Payload,
  type Published,
  type PublishedBatch,
  type PublishOptions,
} from "./publishing/publishing.ts";
import {
  REQUEST_OPTIONS,
  type Reply,
  type RequestOptions,
  type RequestSchemas,
  request,
} from "./publishing/requesting.ts";
import {
  type AnyPublish,
  type Committed,
  type Conditional,
  PUBLISH_OPTIONS,
  type Transaction,
} from "./publishing/transactions.ts";
import {
  type Change,
  UPDATE_OPTIONS,
  type Updated,
  type UpdateOptions,
  update,
} from "./publishing/values.ts";
import { type Cancellable, signalOf } from "./requests/managing.ts";
import { AFTER_EARLIER } from "./writes/writer.ts";

export class ClientWriting<Declared extends TopicDeclaration> extends ClientReading<Declared> {
  readonly #parts: ClientParts;

  /** @internal */
  constructor(parts: ClientParts) {
    super(parts);
    this.#parts = parts;
  }

  /**
   * Validates a payload against the schema, and stores it as a delayed message or a schedule. Throws
   * `JangadaError`.
   */
  publish<Of extends Schema>(
    topic: string,
    payload: InputOf<Of>,
    options: PublishOptions & DelayOptions & WithSchema<Of>,
  ): Promise<Delayed>;
  /**
   * Validates a payload against the schema, and publishes it. Throws `JangadaError`, for example with the
   * code `invalid_payload`.
   */
  publish<Of extends Schema>(
    topic: string,
    payload: InputOf<Of>,
    options: PublishOptions & Conditional & NoDelay & WithSchema<Of>,
  ): Promise<Published>;
  /**
   * Stores a delayed message, which is published exactly once when it is due, or a schedule, which publishes
   * the message at each occurrence. Throws `JangadaError`.
   */
  publish<Topic extends string>(
    topic: Topic,
    payload: PayloadOf<Declared, Topic>,
    options: PublishOptions & DelayOptions & NoSchema,
  ): Promise<Delayed>;
  /**
   * Publishes a message, and resolves once a majority of the cluster has written it to disk. Automatic
   * retries are deduplicated, so they never publish it twice. Calls to one topic are stored in call order,
   * awaited or not. Throws `JangadaError`.
   */
  publish<Topic extends string>(
    topic: Topic,
    payload: PayloadOf<Declared, Topic>,
    options?: PublishOptions & Conditional & NoDelay & NoSchema,
  ): Promise<Published>;
  publish(topic: string, payload: unknown, options: AnyPublish = {}): Promise<Published | Delayed> {
    return this.#parts.calls.change("publish", options, PUBLISH_OPTIONS, (own) =>
      this.#parts.publisher.publish(topic, payload, own),
    );
  }

  /**
   * Validates all payloads against the schema, and stores them to be published together when they are due.
   * Throws `JangadaError`.
   */
  publishBatch<Of extends Schema>(
    topic: string,
    payloads: readonly InputOf<Of>[],
    options: BatchOptions & DelayOptions & WithSchema<Of>,
  ): Promise<Delayed>;
  /**
   * Validates all payloads against the schema, and publishes them atomically and in order. Throws
   * `JangadaError`.
   */
  publishBatch<Of extends Schema>(
    topic: string,
    payloads: readonly InputOf<Of>[],
    options: BatchOptions & NoDelay & WithSchema<Of>,
  ): Promise<PublishedBatch>;
  /** Stores a delayed batch, whose payloads are published together when it is due. Throws `JangadaError`. */
  publishBatch<Topic extends string>(
    topic: Topic,
    payloads: readonly PayloadOf<Declared, Topic>[],
    options: BatchOptions & DelayOptions & NoSchema,
  ): Promise<Delayed>;
  /**
   * Publishes up to 10,000 payloads atomically and in order. Each is one line of text or a JSON value. Throws
   * `JangadaError`.
   */
  publishBatch<Topic extends string>(
    topic: Topic,
    payloads: readonly PayloadOf<Declared, Topic>[],
    options?: BatchOptions & NoDelay & NoSchema,
  ): Promise<PublishedBatch>;
  publishBatch(
    topic: string,
    payloads: readonly unknown[],
    options: AnyBatch = {},
  ): Promise<PublishedBatch | Delayed> {
    return this.#parts.calls.change("publishBatch", options, PUBLISH_OPTIONS, (own) =>
      this.#parts.publisher.publishBatch(topic, payloads, own),
    );
  }

  /**
   * Cancels a delayed message or a schedule. Resolves with `false` if nothing is pending for this topic and
   * key. Throws `JangadaError`. If a response was lost and the retry finds nothing to cancel, the outcome is
   * unknown, and the error has `mayBeDone` set.
   */
  async cancelDelayed(topic: string, key: string, options: Cancellable = {}): Promise<boolean> {
    const signal = signalOf("cancelDelayed", options, "removes");
    try {
      await this.#parts.calls.run({ signal }, (own) => this.#parts.publisher.cancelDelayed(topic, key, own));
      return true;
    } catch (failure) {
      const isNone = failure instanceof JangadaError && failure.code === "delayed_not_found";
      if (isNone && !failure.mayBeDone) return false;
      throw failure;
    }
  }

  /** Removes a topic's retained message. Throws `JangadaError`, such as `precondition_failed`. */
  clear(topic: string, options: Conditional & CallOptions = {}): Promise<Published> {
    return this.#parts.calls.change(
      "clear",
      options,
      PUBLISH_OPTIONS,
      (own) => (this as ClientWriting<AnyTopics>).publish(topic, "", { ...own, retain: true }),
      "removes",
    );
  }

  /**
   * Applies `changes` to a topic's retained message as a JSON Merge Patch (RFC 7396), and resolves with the
   * resulting message. Throws `JangadaError`, such as `invalid_payload` if the result would fail the topic's
   * declared schema.
   */
  patch<Topic extends string>(
    topic: Topic,
    changes: object & MergePatch<PayloadOf<Declared, Topic, unknown>>,
    options?: PatchOptions,
  ): Promise<Received<Declared, Topic, TopicMessage>>;
  async patch(topic: string, changes: object, options: PatchOptions = {}): Promise<TopicMessage> {
    const schema = this.#parts.declared?.match(topic)?.schema;
    const record = await this.#parts.calls.change("patch", options, PATCH_OPTIONS, (own) =>
      this.#parts.writer.run([topic], own, {
        prepare: () => ({ body: jsonOf(changes) }),
        send: (ask, { body }, timeoutMs) =>
          patch(ask, this.#parts.backoff, topic, body, { ...own, schema, timeoutMs }),
      }),
    );
    const checking = { topics: this.#parts.declared, signal: options.signal };
    return checked(new TopicMessage(record, true), checking).catch((failure: unknown) => {
      throw failure instanceof JangadaError ? withUnknownOutcome(failure) : failure;
    });
  }

  /**
   * Updates a topic's retained JSON value, validating both the old and the new value against the schema.
   * `change` receives the value as it is stored, so it has the schema's input type.
   */
  update<Of extends Schema, const Stored extends Returned<InputOf<Of>>>(
    topic: string,
    change: Change<InputOf<Of>, Stored>,
    options: UpdateOptions & WithSchema<Of>,
  ): Promise<Updated<OutputOf<Of>>>;
  /** Updates the retained JSON value of a declared topic, validating both the old and the new value. */
  update<Topic extends string, const Stored extends Returned<PayloadOf<Declared, Topic>>>(
    topic: IfDeclared<Declared, Topic, Topic, never>,
    change: Change<PayloadOf<Declared, Topic>, Stored>,
    options?: UpdateOptions & NoSchema,
  ): Promise<Updated<ValueFor<Declared, FiltersOf<Declared, Topic>>>>;
  /**
   * Replaces a topic's retained JSON value with the result of `change`, using compare-and-swap. `change` runs
   * again after each conflict with another writer, but the update is applied exactly once. Throws
   * `JangadaError`, or whatever `change` throws.
   */
  update<Value, Topic extends string = string>(
    topic: IfDeclared<Declared, Topic, never, Topic>,
    change: Change<Value>,
    options?: UpdateOptions & NoSchema,
  ): Promise<Updated<Value>>;
  update(
    topic: string,
    change: Change<never, unknown>,
    options: UpdateOptions & AnySchema = {},
  ): Promise<Updated<unknown>> {
    return this.#parts.calls.change("update", options, UPDATE_OPTIONS, (own) =>
      this.#parts.writer.run([topic], own, {
        ...AFTER_EARLIER,
        send: (ask, _, timeoutMs) =>
          update(ask, this.#parts.backoff, topic, change as Change<unknown>, {
            ...withDeclared(this.#parts.declared, topic, own),
            timeoutMs,
          }),
      }),
    );
  }

  /**
   * Checks conditions, publishes messages and acknowledges jobs atomically: either all parts take effect
   * exactly once, or none does. Throws `JangadaError`, whose `part` identifies the part that failed.
   */
  transaction<const Messages extends readonly AnyMessage[] = []>(
    parts: Omit<Transaction, "publish"> & Publishing<Declared, Messages>,
    options?: CallOptions,
  ): Promise<Committed>;
  transaction(parts: Transaction, options: CallOptions = {}): Promise<Committed> {
    return this.#parts.calls.change("transaction", options, CALL_OPTIONS, (own) =>
      this.#parts.publisher.commit(parts, own),
    );
  }

  /**
   * Publishes a request and resolves with its reply, validating the request against `schema` and the reply
   * against `replySchema`. Both schemas are optional.
   */
  request<
    RequestSchema extends Schema | undefined = undefined,
    ReplySchema extends Schema | undefined = undefined,
    Topic extends string = string,
  >(
    topic: Topic,
    payload: Written<RequestSchema, PayloadOf<Declared, Topic, Payload | undefined>>,
    options: RequestOptions & RequestSchemas<RequestSchema, ReplySchema>,
  ): Promise<Read<Reply, ReplySchema>>;
  /**
   * Publishes a request at most once, and resolves with its reply. Throws `JangadaError`, for example with
   * the code `no_reply`. If the error's `mayBeDone` is set, a responder may have processed the request.
   */
  request<Topic extends string>(
    topic: Topic,
    payload?: PayloadOf<Declared, Topic>,
    options?: RequestOptions & RequestSchemas<undefined, undefined>,
  ): Promise<Reply>;
  request(topic: string, payload?: unknown, options: RequestOptions & RequestSchemas = {}): Promise<Reply> {
    return this.#parts.calls.change("request", options, REQUEST_OPTIONS, (own) =>
      request(this.#parts.writer, topic, payload, withDeclared(this.#parts.declared, topic, own)),
    );
  }
}
