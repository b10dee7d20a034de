/** The part of the class `Jangada` that receives messages: subscriptions, history, jobs and requests. */

import { warnOfMisuse } from "./base/warnings.ts";
import { ClientManagement } from "./client-management.ts";
import type { ClientParts } from "./client-parts.ts";
import {
  type HistoryOptions,
  historyMessages,
  type RetainedOptions,
  retainedMessages,
} from "./history/history.ts";
import {
  askList,
  askSeries,
  type Series,
  type SeriesList,
  type SeriesListOptions,
  type SeriesOptions,
} from "./history/series.ts";
import { type ConsumeOptions, consume, consumeBatches, type Job, type Worker } from "./jobs/consume.ts";
import type { NamesIn, Received } from "./messages/declared-types.ts";
import type { TopicMessage } from "./messages/message.ts";
import {
  type AnySchema,
  type Checked,
  checked,
  checkSchema,
  type InvalidOptions,
  type OutputOf,
  onlyValid,
  type Read,
  type Returned,
  type Schema,
  type TopicDeclaration,
  type WithSchema,
  type Written,
} from "./messages/schema.ts";
import type { Payload } from "./publishing/publishing.ts";
import type { RequestSchemas } from "./publishing/requesting.ts";
import { readRetained } from "./publishing/values.ts";
import { type PositionOptions, position } from "./subscribing/position.ts";
import type { Presence } from "./subscribing/presences.ts";
import {
  type ReplyOptions,
  type RequestHandler,
  type Responder,
  type RespondOptions,
  respond,
  warnOfMissedRequests,
} from "./subscribing/responding.ts";
import type { Subscribed } from "./subscribing/stream-target.ts";
import type { SubscribeOptions } from "./subscribing/subscribing.ts";
import { type PendingSubscription, subscription } from "./subscribing/subscription.ts";
import type { PresencesOptions } from "./subscriptions.ts";
import type { PendingWatch, WatchOptions } from "./watching/watch.ts";
import type { Watched, WatchedValues } from "./watching/watched-values.ts";

export class ClientReading<Declared extends TopicDeclaration> extends ClientManagement {
  readonly #parts: ClientParts;

  /** @internal */
  constructor(parts: ClientParts) {
    super(parts);
    this.#parts = parts;
  }

  /**
   * Subscribes and yields the messages that match the schema, with the parsed payload in `value`. Invalid
   * messages are passed to `onInvalid`.
   */
  subscribe<Of extends Schema>(
    filters: Subscribed,
    options: SubscribeOptions & WithSchema<Of> & InvalidOptions,
  ): PendingSubscription<Checked<TopicMessage, OutputOf<Of>>>;
  /** Subscribes like the plain form. A message of a declared topic is validated, and has `value`. */
  subscribe<const Filters extends Subscribed>(
    filters: Filters,
    options?: SubscribeOptions & InvalidOptions,
  ): PendingSubscription<Received<Declared, NamesIn<Filters>, TopicMessage>>;
  /**
   * Subscribes to one or more topics or filters (`+` matches one level, `#` all remaining levels). Await the
   * result to be sure that it receives everything published afterwards. The subscription reconnects and fails
   * over without gaps or duplicates. It ends on `break`, `close`, `signal` or `until`, or when its only topic
   * is deleted. Throws `JangadaError` on a non-retryable error.
   */
  subscribe(filters: Subscribed, options?: SubscribeOptions): PendingSubscription<TopicMessage>;
  subscribe(
    filters: Subscribed,
    options: SubscribeOptions = {},
    extra?: unknown,
  ): PendingSubscription<TopicMessage> {
    warnOfMisuse("subscribe", [options, extra]);
    return this.#subscribe(filters, options, this.#parts.declared);
  }

  #subscribe(
    filters: Subscribed,
    options: SubscribeOptions,
    topics?: TopicDeclaration,
  ): PendingSubscription<TopicMessage> {
    const messages = (all: SubscribeOptions) =>
      onlyValid(this.#parts.subscriptions.messages(filters, all), { ...all, topics });
    return subscription((own) => messages({ ...options, ...own }), options, this.#parts.lifetime);
  }

  /**
   * Watches the retained values that match the schema. An invalid one is left out, listed in the map's `invalid`, and
   * passed to `onInvalid`.
   */
  watch<Of extends Schema>(
    filters: Subscribed,
    options: WatchOptions & WithSchema<Of> & InvalidOptions,
  ): PendingWatch<WatchedValues<OutputOf<Of>>>;
  /** Watches like the plain form. The value of a declared topic is its schema's output. */
  watch<const Filters extends Subscribed>(
    filters: Filters,
    options?: WatchOptions & InvalidOptions,
  ): PendingWatch<Watched<Declared, NamesIn<Filters>>>;
  /**
   * Yields a map from each matching topic to its retained value, which is parsed JSON or else text: first when it is
   * complete, and then after each change. A slow loop gets the newest map. Once the connection is back and writes have
   * stopped, the map equals what a new reader would get. Throws `JangadaError` on a non-retryable error.
   */
  watch(filters: Subscribed, options?: WatchOptions): PendingWatch<WatchedValues>;
  watch(filters: Subscribed, options: WatchOptions = {}, extra?: unknown): PendingWatch<WatchedValues> {
    warnOfMisuse("watch", [options, extra]);
    return this.#parts.subscriptions.watch(filters, options, this.#parts.lifetime);
  }

  /**
   * Tracks who is online on the matching presence topics. Yields the full list, oldest first, at the start
   * and after each change. The list stays correct across reconnects and gaps. If the `presence` option is
   * set, awaiting the result also waits until the client's own presence is registered. Throws `JangadaError`
   * on a non-retryable error.
   */
  presences(filters: Subscribed, options?: PresencesOptions): PendingSubscription<readonly Presence[]>;
  presences(
    filters: Subscribed,
    options: PresencesOptions = {},
    extra?: unknown,
  ): PendingSubscription<readonly Presence[]> {
    warnOfMisuse("presences", [options, extra]);
    return subscription(
      (own) => this.#parts.subscriptions.presences(filters, { ...options, ...own }),
      options,
      this.#parts.lifetime,
    );
  }

  /**
   * Returns the event id after which a subscription with these options would start if it were opened now.
   * Throws `JangadaError`.
   */
  position(filters: string | readonly string[], options: PositionOptions = {}): Promise<string> {
    return this.#parts.calls.run(options, (own) =>
      position(this.#parts.nodes, this.#parts.credentials, [filters].flat(), own),
    );
  }

  /**
   * Yields the stored messages that match the schema, with the parsed payload in `value`. Invalid messages
   * are passed to `onInvalid`.
   */
  history<Of extends Schema>(
    filters: string | readonly string[],
    options: HistoryOptions & WithSchema<Of> & InvalidOptions,
  ): AsyncGenerator<Checked<TopicMessage, OutputOf<Of>>, void, void>;
  /** Yields stored messages like the plain form. One of a declared topic is validated, and has `value`. */
  history<const Filters extends string | readonly string[]>(
    filters: Filters,
    options?: HistoryOptions & InvalidOptions,
  ): AsyncGenerator<Received<Declared, NamesIn<Filters>, TopicMessage>, void, void>;
  /**
   * Yields the stored messages of topics or filters, oldest first. Throws `invalid_cursor` for an invalid
   * event id. Throws `topic_not_found` only when reading a single topic without `last` or `since`.
   */
  history(
    filters: string | readonly string[],
    options?: HistoryOptions,
  ): AsyncGenerator<TopicMessage, void, void>;
  history(
    filters: string | readonly string[],
    options: HistoryOptions = {},
    extra?: unknown,
  ): AsyncGenerator<TopicMessage, void, void> {
    warnOfMisuse("history", [options, extra]);
    const messages = historyMessages(
      (path, query) => this.#parts.calls.get(path, query, options.signal),
      filters,
      options,
    );
    return onlyValid(messages, { ...options, topics: this.#parts.declared, throwsOnAbort: true });
  }

  /**
   * Returns a time series of a topic's numeric values, aggregated per time step, for example for a chart.
   * Throws `topic_not_found` or `invalid_request`.
   */
  series(topic: string, options: SeriesOptions = {}): Promise<Series> {
    return askSeries(this.#parts.calls.ask, topic, options);
  }

  /**
   * Returns one time series per field for each readable topic that matches the filters. All series use the
   * same time step. Throws `invalid_request`.
   */
  seriesList(filters: string | readonly string[], options: SeriesListOptions = {}): Promise<SeriesList> {
    return askList(this.#parts.calls.ask, [filters].flat(), options);
  }

  /**
   * Yields the retained messages that match the schema, with the parsed payload in `value`. Invalid messages
   * are passed to `onInvalid`.
   */
  retainedMessages<Of extends Schema>(
    filters: string | readonly string[],
    options: RetainedOptions & WithSchema<Of> & InvalidOptions,
  ): AsyncGenerator<Checked<TopicMessage, OutputOf<Of>>, void, void>;
  /** Yields retained messages like the plain form. One of a declared topic is validated, and has `value`. */
  retainedMessages<const Filters extends string | readonly string[]>(
    filters: Filters,
    options?: RetainedOptions & InvalidOptions,
  ): AsyncGenerator<Received<Declared, NamesIn<Filters>, TopicMessage>, void, void>;
  /** Yields the retained messages of the matching topics. */
  retainedMessages(
    filters: string | readonly string[],
    options?: RetainedOptions,
  ): AsyncGenerator<TopicMessage, void, void>;
  retainedMessages(
    filters: string | readonly string[],
    options: RetainedOptions = {},
    extra?: unknown,
  ): AsyncGenerator<TopicMessage, void, void> {
    warnOfMisuse("retainedMessages", [options, extra]);
    return onlyValid(
      retainedMessages((path, query) => this.#parts.calls.get(path, query, options.signal), filters, options),
      { ...options, topics: this.#parts.declared, throwsOnAbort: true },
    );
  }

  /**
   * Returns a topic's retained message with the validated payload in `value`, or `undefined` if there is
   * none. Throws `invalid_payload` if the payload does not match the schema.
   */
  retained<Of extends Schema>(
    topic: string,
    options: RetainedOptions & WithSchema<Of>,
  ): Promise<Checked<TopicMessage, OutputOf<Of>> | undefined>;
  /**
   * Returns a topic's retained message, or `undefined` if there is none. Pass its `version` as `ifVersion`
   * for a compare-and-swap.
   */
  retained<Topic extends string>(
    topic: Topic,
    options?: RetainedOptions,
  ): Promise<Received<Declared, Topic, TopicMessage> | undefined>;
  retained(topic: string, options: RetainedOptions & AnySchema = {}): Promise<TopicMessage | undefined> {
    return this.#parts.calls.run(options, async (own) => {
      checkSchema(own.schema);
      const message = await readRetained(this.#parts.calls.ask, topic, own);
      return message && checked(message, { ...own, topics: this.#parts.declared });
    });
  }

  /**
   * Yields a consumer's jobs that match the schema, with the parsed payload in `value`. A job that does not
   * match becomes a dead letter.
   */
  consume<Of extends Schema>(
    consumer: string,
    options: ConsumeOptions & WithSchema<Of> & InvalidOptions,
  ): AsyncGenerator<Checked<Job<Declared>, OutputOf<Of>>, void, void>;
  /**
   * Yields jobs from a consumer, which distributes them among its workers. The loop reconnects and fails over
   * automatically. It extends a job's lease until you call `done`, `retry` or `dead`, or move on to the next
   * job. An unacknowledged job is redelivered. Throws `JangadaError` on a non-retryable error.
   */
  consume(
    consumer: string,
    options?: ConsumeOptions & InvalidOptions,
  ): AsyncGenerator<Received<Declared, string, Job<Declared>>, void, void>;
  consume(consumer: string, options: ConsumeOptions = {}, extra?: unknown): AsyncGenerator<Job, void, void> {
    warnOfMisuse("consume", [options, extra]);
    return consume(this.#worker(), consumer, options);
  }

  /**
   * Like `consume`, but yields the jobs of each pull together, for work such as a bulk insert. It does not wait
   * for a batch to fill. Acknowledge each job before you move on to the next batch.
   */
  consumeBatches(
    consumer: string,
    options?: ConsumeOptions & InvalidOptions,
  ): AsyncGenerator<Received<Declared, string, Job<Declared>>[], void, void>;
  consumeBatches(
    consumer: string,
    options: ConsumeOptions = {},
    extra?: unknown,
  ): AsyncGenerator<Job[], void, void> {
    warnOfMisuse("consumeBatches", [options, extra]);
    return consumeBatches(this.#worker(), consumer, options);
  }

  #worker(): Worker {
    return {
      nodes: this.#parts.nodes,
      credentials: this.#parts.credentials,
      lifetime: this.#parts.lifetime,
      ask: this.#parts.calls.ask,
      writer: this.#parts.writer,
      topics: this.#parts.declared,
    };
  }

  /**
   * Starts a responder that replies to each request on the matching topics with the result of `handler`. It
   * runs until it is closed or `signal` is aborted. Await its `ready` promise before sending the first
   * request. Rejects with `JangadaError` if the subscription fails with a non-retryable error.
   */
  respond<
    RequestSchema extends Schema | undefined = undefined,
    ReplySchema extends Schema | undefined = undefined,
    const Result extends Returned<Written<ReplySchema, unknown>> = Returned<Written<ReplySchema, unknown>>,
    const Filters extends string | readonly string[] = string | readonly string[],
  >(
    filters: Filters,
    handler: RequestHandler<
      [RequestSchema] extends [Schema]
        ? Read<TopicMessage, RequestSchema>
        : Received<Declared, NamesIn<Filters>, TopicMessage>,
      Result
    >,
    options?: RespondOptions & RequestSchemas<RequestSchema, ReplySchema>,
  ): Responder;
  respond(
    filters: string | readonly string[],
    handler: RequestHandler<never>,
    options: RespondOptions & RequestSchemas = {},
  ): Responder {
    // The subscription gets neither `schema` nor the declared topics. It would skip a request that fails
    // validation, but the requester should get an error reply.
    const { schema: _, ...subscribing } = options;
    return respond(
      this.#subscribe(filters, { onGap: warnOfMissedRequests, ...subscribing }),
      handler as RequestHandler,
      this.#parts.replies.replier(options),
      { ...options, topics: this.#parts.declared },
      this.#parts.lifetime,
    );
  }

  /**
   * Publishes `payload` as the reply to `request`, a message or job that names a response topic. Throws
   * `JangadaError`, for example with the code `reply_topic_refused` if replying on that topic is not allowed.
   */
  reply<Of extends Schema | undefined = undefined>(
    request: TopicMessage,
    payload: Written<Of, Payload>,
    options?: ReplyOptions & { readonly schema?: Of },
  ): Promise<void>;
  reply(request: TopicMessage, payload: unknown, options: ReplyOptions & AnySchema = {}): Promise<void> {
    return this.#parts.replies.reply(request, payload, options);
  }
}
