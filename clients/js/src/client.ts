/// <reference lib="esnext.disposable" preserve="true" />
/** The client of a node or cluster: publishes, subscribes and reads history, with failover between nodes. */
import { Access, Grants, Issuers, Limits } from "./access.js";
import { type Query, topicPath } from "./address.js";
import { Alarms } from "./alarms.js";
import { type Attempts, ask } from "./ask.js";
import { type ConsumeOptions, consume, type Job } from "./consume.js";
import { Consumers } from "./consumers.js";
import { type Credentials, checkedCredentials } from "./credentials.js";
import { DelayedMessages } from "./delayed-messages.js";
import {
  checkDelays,
  checkMarks,
  type Delayed,
  type DelayOptions,
  delayedIn,
  delayQuery,
  isDelayed,
  isScheduled,
  type NoDelay,
} from "./delays.js";
import { JangadaError } from "./errors.js";
import type { Request } from "./exchange.js";
import { type HistoryOptions, historyMessages, retainedMessages } from "./history.js";
import { type CloseOptions, Lifetime } from "./lifetime.js";
import { type Identity, identityAt, logIn, logOut } from "./login.js";
import { CANCELLABLE, type Cancellable, type Send, signalOf } from "./managing.js";
import { TopicMessage } from "./message.js";
import { Nodes } from "./nodes.js";
import { checkOptions, type Declared, type Effect } from "./options.js";
import { Pace } from "./pace.js";
import { page } from "./page.js";
import { type PositionOptions, position } from "./position.js";
import type { Presence } from "./presences.js";
import {
  type BatchOptions,
  batchIn,
  CALL_OPTIONS,
  type CallOptions,
  jsonOf,
  type Payload,
  type Published,
  type PublishedBatch,
  type PublishOptions,
  publishedIn,
  publishLines,
  publishOne,
} from "./publishing.js";
import { ReplyTopics } from "./reply-topics.js";
import {
  REQUEST_OPTIONS,
  type Reply,
  type RequestOptions,
  type RequestSchemas,
  request,
} from "./requesting.js";
import {
  REPLY_OPTIONS,
  type Replier,
  type ReplyOptions,
  type RequestHandler,
  type Responder,
  type RespondOptions,
  respond,
} from "./responding.js";
import { RetentionRules } from "./retention.js";
import {
  type AnySchema,
  type Checked,
  checked,
  checkSchema,
  type InputOf,
  type InvalidOptions,
  type NoSchema,
  type OutputOf,
  onlyValid,
  type Read,
  type Returned,
  type Schema,
  type WithSchema,
  type Written,
} from "./schema.js";
import type { Series, SeriesList, SeriesListOptions, SeriesOptions } from "./series.js";
import { askList, askSeries } from "./series.js";
import { orUnsupported, warnOfEndlessWait } from "./stream-options.js";
import { type PresencesOptions, type Subscribed, type SubscribeOptions, Subscriber } from "./subscribing.js";
import { type PendingSubscription, subscription } from "./subscription.js";
import { createTicket, TICKET_OPTIONS, type Ticket, type TicketOptions } from "./tickets.js";
import { Topics } from "./topics.js";
import {
  type AnyPublish,
  type Committed,
  type Conditional,
  commit,
  onlyResult,
  PUBLISH_OPTIONS,
  type Transaction,
  transactionRequest,
} from "./transactions.js";
import { Users } from "./users.js";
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
} from "./values.js";

/** How the client logs in. A web page without a token or a password uses the cookie of `logIn`. */
export interface ClientOptions extends Omit<Credentials, "isTicket"> {}

type AnyBatch = BatchOptions & (DelayOptions | NoDelay) & AnySchema;

export class Jangada {
  /** The topics themselves: list, create, change, delete. */
  readonly topics: Topics;
  /** The retention rules: set, list, delete, why. */
  readonly retention: RetentionRules;
  /** The alarm rules. Alarms themselves are messages under `$alarms/`. */
  readonly alarms: Alarms;
  /** Consumers, including webhooks and bridges, and their failed jobs. */
  readonly consumers: Consumers;
  /** The delayed messages and schedules that wait. */
  readonly delayed: DelayedMessages;
  /** Users, with their passwords and groups. */
  readonly users: Users;
  /** The rights of users and groups to read and write topics. */
  readonly grants: Grants;
  /** The limits on a user's connections and publishes. */
  readonly limits: Limits;
  /** The issuers of tokens. */
  readonly issuers: Issuers;
  /** All users, grants, limits and issuers as one document. */
  readonly access: Access;
  readonly #replyTopics: ReplyTopics;
  readonly #nodes: Nodes;
  readonly #credentials: Credentials;
  readonly #hasAddresses: boolean;
  readonly #lifetime = new Lifetime();
  readonly #pace = new Pace();
  #knowsDelays = false;

  /**
   * Takes the HTTP address of one node or of several: all serve the same, and when one dies the client goes on with the next. Left out: the
   * node that the page comes from, or the one on this machine. Throws `invalid_request`.
   */
  constructor(nodes?: string | URL | readonly (string | URL)[], options: ClientOptions = {}) {
    this.#nodes = new Nodes([nodes ?? page.location?.origin ?? "http://127.0.0.1:8080"].flat());
    this.#hasAddresses = nodes !== undefined;
    this.#credentials = checkedCredentials(options);
    const send: Send = this.#ask;
    this.topics = new Topics(send);
    this.retention = new RetentionRules(send);
    this.alarms = new Alarms(send);
    this.consumers = new Consumers(send);
    this.delayed = new DelayedMessages(send);
    this.users = new Users(send, this.#lifetime, this.#credentials);
    this.grants = new Grants(send);
    this.limits = new Limits(send);
    this.issuers = new Issuers(send);
    this.access = new Access(send);
    this.#replyTopics = new ReplyTopics(send);
  }

  /**
   * Ends the client's subscriptions, consumers and responders, and gives what is under way two seconds to finish. Then
   * nothing of it keeps a process alive, and calls throw `client_closed`. It can be repeated, and never rejects.
   */
  close(options: CloseOptions = {}): Promise<void> {
    return this.#lifetime.close(options);
  }

  /** For `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Logs a web page in, with a cookie that counts for all its tabs and for `EventSource`. Throws `login_failed`, `cookie_refused`. */
  logIn(user: string, password: string, options: Cancellable = {}): Promise<Identity> {
    return this.#change("logIn", options, CANCELLABLE, ({ signal }) =>
      logIn(this.#nodes, { credentials: this.#credentials, signal }, user, password),
    );
  }

  /** Removes the cookie. Subscriptions that need it end, in all tabs. Throws if a host cannot be reached: its cookie then stays. */
  logOut(options: Cancellable = {}): Promise<void> {
    return this.#change("logOut", options, CANCELLABLE, ({ signal }) =>
      logOut(this.#nodes, { credentials: this.#credentials, signal }),
    );
  }

  /** The user and the rights that the nodes see in this client. */
  whoAmI(options: Cancellable = {}): Promise<Identity> {
    return this.#run(options, ({ signal }) =>
      identityAt(this.#nodes, { credentials: this.#credentials, signal }),
    );
  }

  /** Checks a payload against the schema, and stores it as a delayed message or a schedule. Throws `JangadaError`. */
  publish<Of extends Schema>(
    topic: string,
    payload: InputOf<Of>,
    options: PublishOptions & DelayOptions & WithSchema<Of>,
  ): Promise<Delayed>;
  /** Checks a payload against the schema, and publishes it. Throws `JangadaError`, such as `invalid_payload`. */
  publish<Of extends Schema>(
    topic: string,
    payload: InputOf<Of>,
    options: PublishOptions & Conditional & NoDelay & WithSchema<Of>,
  ): Promise<Published>;
  /** Stores a message that is published exactly once when it is due, or at each time of a schedule. Throws `JangadaError`. */
  publish(
    topic: string,
    payload: Payload,
    options: PublishOptions & DelayOptions & NoSchema,
  ): Promise<Delayed>;
  /**
   * Publishes a message, and resolves once it is on the disks of a majority. Retries never publish it twice.
   * Throws `JangadaError`.
   */
  publish(
    topic: string,
    payload: Payload,
    options?: PublishOptions & Conditional & NoDelay & NoSchema,
  ): Promise<Published>;
  publish(topic: string, payload: Payload, options: AnyPublish = {}): Promise<Published | Delayed> {
    return this.#change("publish", options, PUBLISH_OPTIONS, (own) => this.#publish(topic, payload, own));
  }

  async #publish(topic: string, payload: Payload, options: AnyPublish): Promise<Published | Delayed> {
    if ("ifVersion" in options || isScheduled(options))
      return onlyResult(await this.#commit({ publish: [{ ...options, topic, payload }] }, options));
    const request = { ...(await publishOne(payload, options)), path: topicPath(topic, "/messages") };
    if (isDelayed(options)) return this.#publishLater(topic, request, options);
    await this.#checkMarks(topic, options);
    return publishedIn(await this.#ask(request, options.timeoutMs));
  }

  /** Stores payloads that are published together when they are due, if all fit the schema. Throws `JangadaError`. */
  publishBatch<Of extends Schema>(
    topic: string,
    payloads: readonly InputOf<Of>[],
    options: BatchOptions & DelayOptions & WithSchema<Of>,
  ): Promise<Delayed>;
  /** Publishes payloads atomically and in order, if all fit the schema. Throws `JangadaError`. */
  publishBatch<Of extends Schema>(
    topic: string,
    payloads: readonly InputOf<Of>[],
    options: BatchOptions & NoDelay & WithSchema<Of>,
  ): Promise<PublishedBatch>;
  /** Stores payloads that are published together when they are due. Throws `JangadaError`. */
  publishBatch(
    topic: string,
    payloads: readonly Payload[],
    options: BatchOptions & DelayOptions & NoSchema,
  ): Promise<Delayed>;
  /**
   * Publishes up to 10,000 payloads atomically and in order. Each is one line of text or a JSON value. Throws
   * `JangadaError`.
   */
  publishBatch(
    topic: string,
    payloads: readonly Payload[],
    options?: BatchOptions & NoDelay & NoSchema,
  ): Promise<PublishedBatch>;
  publishBatch(
    topic: string,
    payloads: readonly Payload[],
    options: AnyBatch = {},
  ): Promise<PublishedBatch | Delayed> {
    return this.#change("publishBatch", options, PUBLISH_OPTIONS, (own) =>
      this.#publishBatch(topic, payloads, own),
    );
  }

  async #publishBatch(
    topic: string,
    payloads: readonly Payload[],
    options: AnyBatch,
  ): Promise<PublishedBatch | Delayed> {
    if ("ifVersion" in options || isScheduled(options))
      throw new JangadaError(
        "invalid_request",
        "a batch takes no condition and no schedule: use transaction",
      );
    const request = { ...(await publishLines(payloads, options)), path: topicPath(topic, "/messages") };
    if (isDelayed(options)) return this.#publishLater(topic, request, options);
    await this.#checkMarks(topic, options);
    return batchIn(await this.#ask(request, options.timeoutMs));
  }

  /**
   * Cancels a delayed message or a schedule. Resolves with false if none waits under this topic and key. Throws `JangadaError`, with
   * `mayBeDone` if the message is gone and a lost answer leaves open whether this call removed it.
   */
  async cancelDelayed(topic: string, key: string, options: Cancellable = {}): Promise<boolean> {
    const signal = signalOf("cancelDelayed", options, "removes");
    try {
      await this.#cancel(topic, key, signal);
      return true;
    } catch (failure) {
      const isNone = failure instanceof JangadaError && failure.code === "delayed_not_found";
      if (isNone && !failure.mayBeDone) return false;
      throw failure;
    }
  }

  /** A consumer's jobs that fit the schema, each with its `value`. One that does not fit becomes a dead letter. */
  consume<Of extends Schema>(
    consumer: string,
    options: ConsumeOptions & WithSchema<Of> & InvalidOptions,
  ): AsyncGenerator<Checked<Job, OutputOf<Of>>, void, void>;
  /**
   * The jobs of a consumer, shared with its other workers. The loop survives lost connections and dead nodes, and extends
   * a job's lease until the job is answered or the loop goes on. A job without an answer is never done: it comes again.
   * Throws `JangadaError` for a permanent refusal.
   */
  consume(consumer: string, options?: ConsumeOptions): AsyncGenerator<Job, void, void>;
  consume(consumer: string, options: ConsumeOptions = {}): AsyncGenerator<Job, void, void> {
    const worker = {
      nodes: this.#nodes,
      credentials: this.#credentials,
      lifetime: this.#lifetime,
      ask: this.#ask,
    };
    return consume(worker, consumer, options);
  }

  /** The messages that fit the schema, each with its `value`. The others go to `onInvalid`. */
  subscribe<Of extends Schema>(
    filters: Subscribed,
    options: SubscribeOptions & WithSchema<Of> & InvalidOptions,
  ): PendingSubscription<Checked<TopicMessage, OutputOf<Of>>>;
  /**
   * The messages of one or more topics or filters (`+` for one level, `#` for all below). Await it to be sure that it
   * gets what is published next. The subscription survives lost connections and dead nodes without gaps or duplicates.
   * It ends with `break`, `close`, `signal`, `until`, or the deletion of its only topic. Throws `JangadaError` for a
   * permanent refusal.
   */
  subscribe(filters: Subscribed, options?: SubscribeOptions): PendingSubscription<TopicMessage>;
  subscribe(filters: Subscribed, options: SubscribeOptions = {}): PendingSubscription<TopicMessage> {
    const messages = (all: SubscribeOptions) => onlyValid(this.#messages(filters, all), all);
    return subscription((own) => messages({ ...options, ...own }), options, this.#lifetime);
  }

  /**
   * Who is present on the topics of the filters: the whole list at first, and again after each change, oldest first. It is
   * right after lost connections and gaps too. Once it is awaited, its own presence is held. Throws `JangadaError` for a
   * permanent refusal.
   */
  presences(filters: Subscribed, options: PresencesOptions = {}): PendingSubscription<readonly Presence[]> {
    // The connection that holds the presence is made after the first list.
    const steps = 2;
    return subscription(
      (own) => this.#presences(filters, { ...options, ...own }),
      options,
      this.#lifetime,
      steps,
    );
  }

  /** The id after which a subscription with these options would begin now. Throws `JangadaError`. */
  position(filters: string | readonly string[], options: PositionOptions = {}): Promise<string> {
    return this.#run(options, (own) => position(this.#nodes, this.#credentials, [filters].flat(), own));
  }

  /** Makes a ticket, with which `subscribe` or an `EventSource` reads these filters without a login. Throws `JangadaError`. */
  createTicket(filters: string | readonly string[], options: TicketOptions = {}): Promise<Ticket> {
    return this.#change("createTicket", options, TICKET_OPTIONS, (own) =>
      createTicket(this.#nodes, this.#credentials, [filters].flat(), own),
    );
  }

  /** The stored messages that fit the schema, each with its `value`. The others go to `onInvalid`. */
  history<Of extends Schema>(
    filters: string | readonly string[],
    options: HistoryOptions & WithSchema<Of> & InvalidOptions,
  ): AsyncGenerator<Checked<TopicMessage, OutputOf<Of>>, void, void>;
  /**
   * The stored messages of topics or filters, oldest first. Throws `invalid_cursor`, and `topic_not_found` for a single
   * topic without `last` and `since`.
   */
  history(
    filters: string | readonly string[],
    options?: HistoryOptions,
  ): AsyncGenerator<TopicMessage, void, void>;
  history(
    filters: string | readonly string[],
    options: HistoryOptions = {},
  ): AsyncGenerator<TopicMessage, void, void> {
    const messages = historyMessages(
      (path, query) => this.#get(path, query, options.signal),
      filters,
      options,
    );
    return onlyValid(messages, { ...options, throwsOnAbort: true });
  }

  /** A topic's numbers by steps of time, for a chart. Throws `topic_not_found` and `invalid_request`. */
  series(topic: string, options: SeriesOptions = {}): Promise<Series> {
    return askSeries(this.#ask, topic, options).catch(orUnsupported("series"));
  }

  /** A line for each readable topic of the filters and each field, all with one step. Throws `invalid_request`. */
  seriesList(filters: string | readonly string[], options: SeriesListOptions = {}): Promise<SeriesList> {
    return askList(this.#ask, [filters].flat(), options).catch(orUnsupported("several series"));
  }

  /** The retained messages that fit the schema, each with its `value`. The others go to `onInvalid`. */
  retainedMessages<Of extends Schema>(
    filters: string | readonly string[],
    options: Cancellable & WithSchema<Of> & InvalidOptions,
  ): AsyncGenerator<Checked<TopicMessage, OutputOf<Of>>, void, void>;
  /** The retained messages of topics or filters. */
  retainedMessages(
    filters: string | readonly string[],
    options?: Cancellable,
  ): AsyncGenerator<TopicMessage, void, void>;
  retainedMessages(
    filters: string | readonly string[],
    options: Cancellable = {},
  ): AsyncGenerator<TopicMessage, void, void> {
    return onlyValid(
      retainedMessages((path, query) => this.#get(path, query, options.signal), filters),
      { ...options, throwsOnAbort: true },
    );
  }

  /** A topic's retained message with its `value`, if it has one. Throws `invalid_payload`. */
  retained<Of extends Schema>(
    topic: string,
    options: Cancellable & WithSchema<Of>,
  ): Promise<Checked<TopicMessage, OutputOf<Of>> | undefined>;
  /** A topic's retained message with its `version`, if it has one. */
  retained(topic: string, options?: Cancellable): Promise<TopicMessage | undefined>;
  retained(topic: string, options: Cancellable & AnySchema = {}): Promise<TopicMessage | undefined> {
    return this.#run(options, async (own) => {
      checkSchema(own.schema);
      const message = await readRetained(this.#ask, topic, own);
      return message && checked(message, own);
    });
  }

  /** Removes a topic's retained message. Throws `JangadaError`, such as `precondition_failed`. */
  clear(topic: string, options: Conditional & CallOptions = {}): Promise<Published> {
    return this.#change(
      "clear",
      options,
      PUBLISH_OPTIONS,
      (own) => this.publish(topic, "", { ...own, retain: true }),
      "removes",
    );
  }

  /** Merges `changes` into a topic's retained JSON (RFC 7396), and resolves with the result. Throws `JangadaError`. */
  async patch(topic: string, changes: object, options: PatchOptions = {}): Promise<TopicMessage> {
    checkOptions("patch", options, PATCH_OPTIONS);
    return new TopicMessage(await sendPatch(this.#ask, topic, jsonOf(changes), options), true);
  }

  /** As `update`, and both the old and the new value must fit the schema. `change` gets its output, and returns its input. */
  update<Of extends Schema, const Stored extends Returned<InputOf<Of>>>(
    topic: string,
    change: Change<OutputOf<Of>, Stored>,
    options: UpdateOptions & WithSchema<Of>,
  ): Promise<Updated<OutputOf<Of>>>;
  /**
   * Replaces a topic's retained JSON value by the result of `change`, exactly once. `change` runs again whenever another
   * writer was faster. Throws what `change` throws, and `JangadaError`.
   */
  update<Value>(
    topic: string,
    change: Change<Value>,
    options?: UpdateOptions & NoSchema,
  ): Promise<Updated<Value>>;
  update<Value>(
    topic: string,
    change: Change<Value>,
    options: UpdateOptions & AnySchema = {},
  ): Promise<Updated<Value>> {
    return this.#change("update", options, UPDATE_OPTIONS, (own) =>
      update(this.#ask, this.#pace, topic, change, own),
    );
  }

  /** Does all of its parts, once, or none. Throws `JangadaError`, whose `part` names the one that failed. */
  transaction<const Schemas extends readonly unknown[]>(
    parts: Transaction<Schemas>,
    options?: CallOptions,
  ): Promise<Committed>;
  transaction(parts: Transaction, options: CallOptions = {}): Promise<Committed> {
    return this.#change("transaction", options, CALL_OPTIONS, (own) => this.#commit(parts, own));
  }

  async #commit(parts: Transaction, options: CallOptions): Promise<Committed> {
    return commit(this.#ask, await transactionRequest(parts, options), options.timeoutMs);
  }

  /** A request whose payload, whose reply, or both are checked against schemas. */
  request<Asked extends Schema | undefined = undefined, Answered extends Schema | undefined = undefined>(
    topic: string,
    payload: Written<Asked, Payload | undefined>,
    options: RequestOptions & RequestSchemas<Asked, Answered>,
  ): Promise<Read<Reply, Answered>>;
  /**
   * Publishes a request at most once, and resolves with its reply. Throws `JangadaError`, such as `no_reply`; with
   * `mayBeDone`, a responder may have carried the request out.
   */
  request(
    topic: string,
    payload?: Payload,
    options?: RequestOptions & RequestSchemas<undefined, undefined>,
  ): Promise<Reply>;
  request(topic: string, payload?: unknown, options: RequestOptions & RequestSchemas = {}): Promise<Reply> {
    return this.#change("request", options, REQUEST_OPTIONS, (own) =>
      request(this.#nodes, this.#credentials, topic, payload, own),
    );
  }

  /**
   * Answers each request under the filters with the result of `handler`, until it is closed or `signal` is aborted.
   * Await its `ready` before the first request. Throws `JangadaError` if the subscription is refused for good.
   */
  respond<
    Asked extends Schema | undefined = undefined,
    Answered extends Schema | undefined = undefined,
    const Result extends Returned<Written<Answered, unknown>> = Returned<Written<Answered, unknown>>,
  >(
    filters: string | readonly string[],
    handler: RequestHandler<Read<TopicMessage, Asked>, Result>,
    options?: RespondOptions & RequestSchemas<Asked, Answered>,
  ): Responder;
  respond(
    filters: string | readonly string[],
    handler: RequestHandler<never>,
    options: RespondOptions & RequestSchemas = {},
  ): Responder {
    // A request that does not fit the schema is answered, so the subscription must not skip it.
    const { schema: _, ...subscribing } = options;
    const topicOf = (request: TopicMessage): Promise<string> => this.#replyTopics.of(request, options);
    return respond(
      this.subscribe(filters, subscribing),
      handler as RequestHandler,
      { topicOf, send: this.#sendReply },
      options,
      this.#lifetime,
    );
  }

  /** Answers one request, which came as a message or as a job. Throws `JangadaError`, such as `reply_topic_refused`. */
  reply<Of extends Schema | undefined = undefined>(
    request: TopicMessage,
    payload: Written<Of, Payload>,
    options?: ReplyOptions & { readonly schema?: Of },
  ): Promise<void>;
  reply(request: TopicMessage, payload: unknown, options: ReplyOptions & AnySchema = {}): Promise<void> {
    return this.#change("reply", options, REPLY_OPTIONS, async (own) =>
      this.#sendReply(await this.#replyTopics.of(request, own), request, payload, own),
    );
  }

  readonly #sendReply: Replier["send"] = async (topic, { correlationData }, payload, options) => {
    const publish = await publishOne(payload, { ...options, ...(correlationData && { correlationData }) });
    await this.#ask({ ...publish, path: topicPath(topic, "/messages") }, options.timeoutMs);
  };

  async *#messages(filters: Subscribed, options: SubscribeOptions): AsyncGenerator<TopicMessage, void, void> {
    for await (const item of this.#subscriber(filters, options).items()) {
      if (item.kind === "message") yield new TopicMessage(item.record, item.id === undefined);
      else if (item.kind === "gap") (options.onGap ?? warnOfEndlessWait)(item.gap);
    }
  }

  async *#presences(
    filters: Subscribed,
    options: PresencesOptions,
  ): AsyncGenerator<readonly Presence[], void, void> {
    yield* this.#subscriber(filters, options).presences();
  }

  async #publishLater(
    topic: string,
    request: Request,
    options: BatchOptions & DelayOptions,
  ): Promise<Delayed> {
    const { signal, timeoutMs } = options;
    if (!this.#knowsDelays) await checkDelays((key) => this.#cancel(topic, key, signal, timeoutMs));
    this.#knowsDelays = true;
    const query = { ...request.query, ...delayQuery(options) };
    return delayedIn(await this.#ask({ ...request, query }, timeoutMs));
  }

  #cancel(topic: string, key: string, signal: AbortSignal | undefined, timeoutMs?: number): Promise<unknown> {
    return this.#ask({ method: "DELETE", path: "delayed", query: { topic, key }, signal }, timeoutMs);
  }

  /** An older node would ignore `event` and `end`. Delays came with them, so their check tells. */
  async #checkMarks(topic: string, { event, end, signal, timeoutMs }: BatchOptions): Promise<void> {
    if (this.#knowsDelays || (event === undefined && end !== true)) return;
    await checkMarks((key) => this.#cancel(topic, key, signal, timeoutMs));
    this.#knowsDelays = true;
  }

  #get(path: string, query: Query, signal: AbortSignal | undefined): Promise<unknown> {
    return this.#ask({ method: "GET", path, query, signal });
  }

  readonly #ask = (request: Request & Attempts, timeoutMs?: number): Promise<unknown> =>
    this.#run(request, (own) => ask(this.#nodes, { credentials: this.#credentials, ...own }, timeoutMs));

  /** `close` waits for the call, and then ends it by the signal in its options. */
  #run<Options extends Cancellable, Result>(
    options: Options,
    call: (own: Options) => Promise<Result>,
  ): Promise<Result> {
    return this.#lifetime.run(options.signal, (signal) => call({ ...options, signal }));
  }

  /** As `#run`, for a call that changes something. */
  async #change<Options extends Cancellable, Result>(
    name: string,
    options: Options,
    declared: Declared<NoInfer<Options>>,
    call: (own: Options) => Promise<Result>,
    effect?: Effect,
  ): Promise<Result> {
    checkOptions(name, options, declared, effect);
    return this.#run(options, call);
  }

  #subscriber(subscribed: Subscribed, options: SubscribeOptions): Subscriber {
    const client = { nodes: this.#nodes, credentials: this.#credentials, hasAddresses: this.#hasAddresses };
    return new Subscriber(client, subscribed, options);
  }
}
