/// <reference lib="esnext.disposable" preserve="true" />
/** The client of a node or cluster: publishes, subscribes and reads history, with failover between nodes. */

import { Access, Grants, Issuers, Limits } from "./administration/access.js";
import { Alarms } from "./administration/alarms.js";
import { Consumers } from "./administration/consumers.js";
import { DelayedMessages } from "./administration/delayed-messages.js";
import { DenyRules } from "./administration/deny-rules.js";
import { Imports } from "./administration/imports.js";
import { RetentionRules } from "./administration/retention.js";
import { Revocations } from "./administration/revocations.js";
import { Schemas } from "./administration/schemas.js";
import { Shares } from "./administration/shares.js";
import { Topics } from "./administration/topics.js";
import { type Trace, type TraceOptions, trace } from "./administration/trace.js";
import { Users } from "./administration/users.js";
import { type Identity, identityAt, logIn, logOut } from "./authentication/login.js";
import { createTicket, TICKET_OPTIONS, type Ticket, type TicketOptions } from "./authentication/tickets.js";
import { JangadaError, withUnknownOutcome } from "./base/errors.js";
import { type CloseOptions, Lifetime } from "./base/lifetime.js";
import { refuse } from "./base/options.js";
import { RequestLocal } from "./base/request-local.js";
import { warnOfMisuse } from "./base/warnings.js";
import { page } from "./browser/page.js";
import { watchUnload } from "./browser/page-unload.js";
import { Callers } from "./credentials/callers.js";
import { type Credentials, checkedCredentials, type Token } from "./credentials/credentials.js";
import {
  type HistoryOptions,
  historyMessages,
  type RetainedOptions,
  retainedMessages,
} from "./history/history.js";
import {
  askList,
  askSeries,
  type Series,
  type SeriesList,
  type SeriesListOptions,
  type SeriesOptions,
} from "./history/series.js";
import { type ConsumeOptions, consume, consumeBatches, type Job, type Worker } from "./jobs/consume.js";
import type { AnyTopics, FiltersOf, NamesIn, Received, ValueFor } from "./messages/declared-types.js";
import { TopicMessage } from "./messages/message.js";
import {
  type AnySchema,
  type Checked,
  checked,
  checkedTopics,
  checkSchema,
  type InputOf,
  type InvalidOptions,
  type NoSchema,
  type OutputOf,
  onlyValid,
  type Read,
  type Returned,
  type Schema,
  type TopicDeclaration,
  type WithSchema,
  type Written,
} from "./messages/schema.js";
import { ContentionBackoff } from "./publishing/contention-backoff.js";
import {
  type DeclaredMessages,
  type IfDeclared,
  type MergePatch,
  type PayloadOf,
  withDeclared,
} from "./publishing/declared-writes.js";
import type { Delayed, DelayOptions, NoDelay } from "./publishing/delays.js";
import { type AnyBatch, Publisher } from "./publishing/publisher.js";
import {
  type BatchOptions,
  CALL_OPTIONS,
  type CallOptions,
  jsonOf,
  type Payload,
  type Published,
  type PublishedBatch,
  type PublishOptions,
} from "./publishing/publishing.js";
import {
  REQUEST_OPTIONS,
  type Reply,
  type RequestOptions,
  type RequestSchemas,
  request,
} from "./publishing/requesting.js";
import {
  type AnyPublish,
  type Committed,
  type Conditional,
  PUBLISH_OPTIONS,
  type Transaction,
} from "./publishing/transactions.js";
import {
  type Change,
  PATCH_OPTIONS,
  type PatchOptions,
  readRetained,
  sendPatch,
  UPDATE_OPTIONS,
  type Updated,
  type UpdateOptions,
  update,
} from "./publishing/values.js";
import { Calls } from "./requests/calls.js";
import { CANCELLABLE, type Cancellable, signalOf } from "./requests/managing.js";
import { Nodes } from "./requests/nodes.js";
import { orUnsupported } from "./streams/stream-options.js";
import { type PositionOptions, position } from "./subscribing/position.js";
import type { Presence } from "./subscribing/presences.js";
import { attachRawStreams } from "./subscribing/raw-streams.js";
import { Replies } from "./subscribing/replies.js";
import {
  type ReplyOptions,
  type RequestHandler,
  type Responder,
  type RespondOptions,
  respond,
  warnOfMissedRequests,
} from "./subscribing/responding.js";
import type { Subscribed } from "./subscribing/stream-target.js";
import type { SubscribeOptions } from "./subscribing/subscribing.js";
import { type PendingSubscription, subscription } from "./subscribing/subscription.js";
import { type PresencesOptions, Subscriptions } from "./subscriptions.js";
import type { WatchOptions } from "./watching/watch.js";
import type { Watched, WatchedValues } from "./watching/watched-values.js";
import { WriteQueue } from "./writes/write-queue.js";
import { AFTER_EARLIER, Writer } from "./writes/writer.js";

/**
 * The client's credentials and declared topics. In a browser, a client without a token or password uses the session
 * cookie set by `logIn`.
 */
export interface ClientOptions<Declared extends TopicDeclaration = AnyTopics>
  extends Omit<Credentials, "isTicket"> {
  /**
   * The result of `defineTopics`. A call that has no `schema` option then uses the schema that is declared for each
   * topic, to validate payloads and to infer their types.
   */
  readonly topics?: Declared | undefined;
}

/** The hidden option with which `as` gives a view its client. */
const PARENT = Symbol("parent");

export class Jangada<Declared extends TopicDeclaration = AnyTopics> {
  /** Lists, creates, updates and deletes topics. */
  readonly topics: Topics;
  /** Imports old readings into the time series of topics. */
  readonly imports: Imports;
  /** Sets, lists, deletes and explains retention rules. */
  readonly retention: RetentionRules;
  /** Manages the JSON Schemas with which the cluster validates payloads. */
  readonly schemas: Schemas;
  /** Manages alarm rules. The alarms themselves are published as messages under `$alarms/`. */
  readonly alarms: Alarms;
  /** Manages consumers, including webhooks and bridges, and their failed jobs. */
  readonly consumers: Consumers;
  /** Lists and cancels pending delayed messages and schedules. */
  readonly delayed: DelayedMessages;
  /** Manages users, with their passwords and groups. */
  readonly users: Users;
  /** Manages the permissions of users and groups to read and write topics. */
  readonly grants: Grants;
  /** Manages deny rules, which override grants. */
  readonly denyRules: DenyRules;
  /** Manages per-user limits on connections, subscriptions and publish rates. */
  readonly limits: Limits;
  /** Manages the issuers whose tokens (JWTs) the cluster trusts. */
  readonly issuers: Issuers;
  /** Manages MQTT shared subscriptions: their order, backlog and failed jobs. */
  readonly shares: Shares;
  /** Revokes tokens (JWTs) before they expire. */
  readonly revocations: Revocations;
  /** Exports and applies all users, grants, deny rules, limits and issuers as one document. */
  readonly access: Access;
  readonly #nodes: Nodes;
  readonly #credentials: Credentials;
  readonly #hasAddresses: boolean;
  readonly #declared: TopicDeclaration | undefined;
  readonly #callers: Callers;
  readonly #lifetime: Lifetime;
  readonly #backoff: ContentionBackoff;
  readonly #writer: Writer;
  readonly #publisher: Publisher;
  readonly #calls: Calls;
  readonly #subscriptions: Subscriptions;
  readonly #replies: Replies;

  /**
   * Creates a client from the HTTP URLs of one or more nodes. All nodes serve the same data, so the client
   * fails over to the next node when one is down. `nodes` defaults to the page's origin in a browser, and to
   * `http://127.0.0.1:8080` elsewhere. Throws `invalid_request` for an invalid URL or malformed credentials.
   */
  constructor(nodes?: string | URL | readonly (string | URL)[], options: ClientOptions<Declared> = {}) {
    const parent = (options as { readonly [PARENT]?: Jangada })[PARENT];
    this.#callers = new Callers(checkedCredentials(options), parent !== undefined);
    this.#credentials = this.#callers.credentials;
    this.#declared = checkedTopics(options.topics);
    if (parent === undefined) {
      this.#nodes = new Nodes([nodes ?? page.location?.origin ?? "http://127.0.0.1:8080"].flat());
      this.#hasAddresses = nodes !== undefined;
      this.#lifetime = new Lifetime();
      this.#backoff = new ContentionBackoff();
      this.#writer = new Writer(this.#nodes, new RequestLocal(() => new WriteQueue()), this.#callers);
      this.#publisher = new Publisher(this.#writer, this.#declared);
    } else {
      this.#nodes = parent.#nodes;
      this.#hasAddresses = parent.#hasAddresses;
      this.#lifetime = new Lifetime(parent.#lifetime);
      this.#backoff = parent.#backoff;
      this.#writer = parent.#writer.as(this.#callers);
      this.#publisher = new Publisher(this.#writer, this.#declared, parent.#publisher);
    }
    this.#calls = new Calls(this.#nodes, this.#callers, this.#lifetime);
    this.#subscriptions = new Subscriptions({
      nodes: this.#nodes,
      credentials: this.#credentials,
      hasAddresses: this.#hasAddresses,
      topics: this.#declared,
    });
    this.#replies = new Replies(this.#calls, this.#publisher);
    const send = this.#calls.manage;
    this.topics = new Topics(send);
    this.imports = new Imports(send);
    this.retention = new RetentionRules(send);
    this.schemas = new Schemas(send);
    this.alarms = new Alarms(send);
    this.consumers = new Consumers(send);
    this.delayed = new DelayedMessages(send);
    this.users = new Users(send, this.#lifetime, this.#credentials);
    this.grants = new Grants(send);
    this.denyRules = new DenyRules(send);
    this.limits = new Limits(send);
    this.issuers = new Issuers(send);
    this.revocations = new Revocations(send);
    this.shares = new Shares(send);
    this.access = new Access(send);
    watchUnload();
    attachRawStreams(this, this.#nodes, this.#credentials, this.#lifetime);
  }

  /**
   * Returns a view of this client for one user, whose calls use `token`. It is cheap, because it shares the
   * client's nodes, connections and `fetch`, and it need not be closed. Closing it ends only its own calls and
   * subscriptions. Throws `invalid_request` if there is no token.
   */
  as(token: Token): Jangada<Declared> {
    if (typeof token !== "function" && (typeof token !== "string" || token.trim() === ""))
      refuse("as needs a token, or a function that returns one");
    const { fetch, withCredentials } = this.#credentials;
    const options = {
      token,
      fetch,
      withCredentials,
      topics: this.#declared as Declared | undefined,
      [PARENT]: this,
    };
    return new Jangada(undefined, options);
  }

  /**
   * Stops the client's subscriptions, `consume` loops and responders, and waits for in-flight work to finish
   * (two seconds by default). Afterwards the client no longer keeps the process alive, and calls throw
   * `client_closed`. This method is idempotent and never rejects.
   */
  close(options: CloseOptions = {}): Promise<void> {
    return this.#lifetime.close(options, this.#writer.backlog());
  }

  /** Closes the client at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /**
   * Logs in from a browser by setting a session cookie, which applies to all tabs and to `EventSource`.
   * Throws `login_failed` or `cookie_refused`.
   */
  logIn(user: string, password: string, options: Cancellable = {}): Promise<Identity> {
    return this.#calls.change("logIn", options, CANCELLABLE, ({ signal }) =>
      logIn(this.#nodes, { credentials: this.#credentials, signal }, this.#writer, user, password),
    );
  }

  /**
   * Logs the browser out by removing the session cookie. Subscriptions that needed the login are closed in
   * all tabs. Each node's host name has its own cookie. If a host cannot be reached, its cookie remains and
   * the call throws.
   */
  logOut(options: Cancellable = {}): Promise<void> {
    return this.#calls.change("logOut", options, CANCELLABLE, ({ signal }) =>
      logOut(this.#nodes, { credentials: this.#credentials, signal }, this.#writer),
    );
  }

  /**
   * Reconnects the client's subscriptions, watches and presence lists, so that they get the permissions of a new token or
   * ticket. Call it as soon as your `token` or `ticket` function would return the new one. A subscription
   * neither misses nor repeats a message, except that `retained: true` delivers the retained messages again.
   */
  reauthenticate(): void {
    this.#callers.onReauthenticate();
    this.#subscriptions.restart();
  }

  /**
   * Returns what became of a topic's newest message, or of the one with the event id `id`, at its receivers. This
   * needs permission to read the topic and `$SYS/#`. With `client`, `$clients/ID` can replace `$SYS/#`.
   */
  trace(topic: string, options: TraceOptions = {}): Promise<Trace> {
    return trace(this.#calls.manage, topic, options);
  }

  /** Returns the user that this client is authenticated as, with that user's groups and permissions. */
  whoAmI(options: Cancellable = {}): Promise<Identity> {
    return this.#calls.run(options, ({ signal }) =>
      identityAt(this.#nodes, { credentials: this.#credentials, signal }),
    );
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
    return this.#calls.change("publish", options, PUBLISH_OPTIONS, (own) =>
      this.#publisher.publish(topic, payload, own),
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
    return this.#calls.change("publishBatch", options, PUBLISH_OPTIONS, (own) =>
      this.#publisher.publishBatch(topic, payloads, own),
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
      await this.#calls.run({ signal }, (own) => this.#publisher.cancelDelayed(topic, key, own));
      return true;
    } catch (failure) {
      const isNone = failure instanceof JangadaError && failure.code === "delayed_not_found";
      if (isNone && !failure.mayBeDone) return false;
      throw failure;
    }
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
      nodes: this.#nodes,
      credentials: this.#credentials,
      lifetime: this.#lifetime,
      ask: this.#calls.ask,
      writer: this.#writer,
      topics: this.#declared,
    };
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
    return this.#subscribe(filters, options, this.#declared);
  }

  #subscribe(
    filters: Subscribed,
    options: SubscribeOptions,
    topics?: TopicDeclaration,
  ): PendingSubscription<TopicMessage> {
    const messages = (all: SubscribeOptions) =>
      onlyValid(this.#subscriptions.messages(filters, all), { ...all, topics });
    return subscription((own) => messages({ ...options, ...own }), options, this.#lifetime);
  }

  /**
   * Watches the retained values that match the schema. An invalid one is left out, and passed to `onInvalid`.
   */
  watch<Of extends Schema>(
    filters: Subscribed,
    options: WatchOptions & WithSchema<Of> & InvalidOptions,
  ): PendingSubscription<WatchedValues<OutputOf<Of>>>;
  /** Watches like the plain form. The value of a declared topic is its schema's output. */
  watch<const Filters extends Subscribed>(
    filters: Filters,
    options?: WatchOptions & InvalidOptions,
  ): PendingSubscription<Watched<Declared, NamesIn<Filters>>>;
  /**
   * Yields a map from each matching topic to its retained value, which is parsed JSON or else text: first when it is
   * complete, and then after each change. A slow loop gets the newest map. Once the connection is back and writes have
   * stopped, the map equals what a new reader would get. Throws `JangadaError` on a non-retryable error.
   */
  watch(filters: Subscribed, options?: WatchOptions): PendingSubscription<WatchedValues>;
  watch(
    filters: Subscribed,
    options: WatchOptions = {},
    extra?: unknown,
  ): PendingSubscription<WatchedValues> {
    warnOfMisuse("watch", [options, extra]);
    return subscription(
      (own) => this.#subscriptions.values(filters, { ...options, ...own }),
      options,
      this.#lifetime,
    );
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
      (own) => this.#subscriptions.presences(filters, { ...options, ...own }),
      options,
      this.#lifetime,
    );
  }

  /**
   * Returns the event id after which a subscription with these options would start if it were opened now.
   * Throws `JangadaError`.
   */
  position(filters: string | readonly string[], options: PositionOptions = {}): Promise<string> {
    return this.#calls.run(options, (own) => position(this.#nodes, this.#credentials, [filters].flat(), own));
  }

  /**
   * Creates a ticket: a signed URL that lets `subscribe` or an `EventSource` read these filters without other
   * credentials. Throws `JangadaError`.
   */
  createTicket(filters: string | readonly string[], options: TicketOptions = {}): Promise<Ticket> {
    return this.#calls.change("createTicket", options, TICKET_OPTIONS, (own) =>
      createTicket(this.#nodes, this.#credentials, [filters].flat(), own),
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
      (path, query) => this.#calls.get(path, query, options.signal),
      filters,
      options,
    );
    return onlyValid(messages, { ...options, topics: this.#declared, throwsOnAbort: true });
  }

  /**
   * Returns a time series of a topic's numeric values, aggregated per time step, for example for a chart.
   * Throws `topic_not_found` or `invalid_request`.
   */
  series(topic: string, options: SeriesOptions = {}): Promise<Series> {
    return askSeries(this.#calls.ask, topic, options).catch(orUnsupported("series"));
  }

  /**
   * Returns one time series per field for each readable topic that matches the filters. All series use the
   * same time step. Throws `invalid_request`.
   */
  seriesList(filters: string | readonly string[], options: SeriesListOptions = {}): Promise<SeriesList> {
    return askList(this.#calls.ask, [filters].flat(), options).catch(orUnsupported("several series"));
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
      retainedMessages((path, query) => this.#calls.get(path, query, options.signal), filters, options),
      { ...options, topics: this.#declared, throwsOnAbort: true },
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
    return this.#calls.run(options, async (own) => {
      checkSchema(own.schema);
      const message = await readRetained(this.#calls.ask, topic, own);
      return message && checked(message, { ...own, topics: this.#declared });
    });
  }

  /** Removes a topic's retained message. Throws `JangadaError`, such as `precondition_failed`. */
  clear(topic: string, options: Conditional & CallOptions = {}): Promise<Published> {
    return this.#calls.change(
      "clear",
      options,
      PUBLISH_OPTIONS,
      (own) => (this as Jangada).publish(topic, "", { ...own, retain: true }),
      "removes",
    );
  }

  /**
   * Applies `changes` to a topic's retained message as a JSON Merge Patch (RFC 7396), and resolves with the
   * resulting message. Throws `JangadaError`. If the result was stored but fails the topic's declared schema, the
   * error is `invalid_payload` with `mayBeDone`.
   */
  patch<Topic extends string>(
    topic: Topic,
    changes: object & MergePatch<PayloadOf<Declared, Topic, unknown>>,
    options?: PatchOptions,
  ): Promise<Received<Declared, Topic, TopicMessage>>;
  async patch(topic: string, changes: object, options: PatchOptions = {}): Promise<TopicMessage> {
    const record = await this.#calls.change("patch", options, PATCH_OPTIONS, (own) =>
      this.#writer.run([topic], own, {
        prepare: () => ({ body: jsonOf(changes) }),
        send: (ask, { body }, timeoutMs) => sendPatch(ask, topic, body, { ...own, timeoutMs }),
      }),
    );
    const checking = { topics: this.#declared, signal: options.signal };
    return checked(new TopicMessage(record, true), checking).catch((failure: unknown) => {
      throw failure instanceof JangadaError ? withUnknownOutcome(failure) : failure;
    });
  }

  /**
   * Updates a topic's retained JSON value, validating both the old and the new value against the schema.
   * `change` receives the schema's output type and returns its input type.
   */
  update<Of extends Schema, const Stored extends Returned<InputOf<Of>>>(
    topic: string,
    change: Change<OutputOf<Of>, Stored>,
    options: UpdateOptions & WithSchema<Of>,
  ): Promise<Updated<OutputOf<Of>>>;
  /** Updates the retained JSON value of a declared topic, validating both the old and the new value. */
  update<Topic extends string, const Stored extends Returned<PayloadOf<Declared, Topic>>>(
    topic: IfDeclared<Declared, Topic, Topic, never>,
    change: Change<ValueFor<Declared, FiltersOf<Declared, Topic>>, Stored>,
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
  update<Value>(
    topic: string,
    change: Change<Value>,
    options: UpdateOptions & AnySchema = {},
  ): Promise<Updated<Value>> {
    return this.#calls.change("update", options, UPDATE_OPTIONS, (own) =>
      this.#writer.run([topic], own, {
        ...AFTER_EARLIER,
        send: (ask, _, timeoutMs) =>
          update(ask, this.#backoff, topic, change, {
            ...withDeclared(this.#declared, topic, own),
            timeoutMs,
          }),
      }),
    );
  }

  /**
   * Checks conditions, publishes messages and acknowledges jobs atomically: either all parts take effect
   * exactly once, or none does. Throws `JangadaError`, whose `part` identifies the part that failed.
   */
  transaction<
    const Schemas extends readonly unknown[],
    const Names extends readonly string[] = readonly string[],
  >(
    parts: Transaction<Schemas> & DeclaredMessages<Declared, Names>,
    options?: CallOptions,
  ): Promise<Committed>;
  transaction(parts: Transaction, options: CallOptions = {}): Promise<Committed> {
    return this.#calls.change("transaction", options, CALL_OPTIONS, (own) =>
      this.#publisher.commit(parts, own),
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
    return this.#calls.change("request", options, REQUEST_OPTIONS, (own) =>
      request(this.#writer, topic, payload, withDeclared(this.#declared, topic, own)),
    );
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
      this.#replies.replier(options),
      { ...options, topics: this.#declared },
      this.#lifetime,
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
    return this.#replies.reply(request, payload, options);
  }
}
