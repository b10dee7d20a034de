/** The client of a node or cluster: publishes, subscribes and reads history, with failover between nodes. */
import { type Query, topicPath } from "./address.js";
import { ask } from "./ask.js";
import { type ConsumeOptions, consume, type Job } from "./consume.js";
import { type Credentials, checkedCredentials } from "./credentials.js";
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
import { type HistoryOptions, historyRecords, retainedMessages } from "./history.js";
import { type Identity, identityAt, logIn, logOut } from "./login.js";
import { TopicMessage } from "./message.js";
import { Nodes } from "./nodes.js";
import { page } from "./page.js";
import type { Presence } from "./presences.js";
import {
  type BatchOptions,
  type CallOptions,
  jsonOf,
  type Payload,
  type Published,
  type PublishOptions,
  publishedIn,
  publishLines,
  publishOne,
} from "./publishing.js";
import { type Reply, type RequestOptions, request } from "./requesting.js";
import { type ReplyOptions, type RequestHandler, type RespondOptions, respond } from "./responding.js";
import { RetentionRules } from "./retention.js";
import { type Series, type SeriesOptions, seriesIn, seriesRequest } from "./series.js";
import { shaped } from "./shape.js";
import { orUnsupported, warnOfEndlessWait } from "./stream-options.js";
import {
  type PresencesOptions,
  type Subscribed,
  type SubscribeOptions,
  Subscription,
} from "./subscribing.js";
import { createTicket, type Ticket, type TicketOptions } from "./tickets.js";
import { type Cancellable, Topics } from "./topics.js";
import {
  type Ask,
  type Committed,
  type Conditional,
  commit,
  onlyResult,
  type Transaction,
  transactionRequest,
} from "./transactions.js";
import {
  type Change,
  type PatchOptions,
  readRetained,
  sendPatch,
  type Updated,
  type UpdateOptions,
  update,
} from "./values.js";

/** How the client logs in. A web page without a token or a password uses the cookie of `logIn`. */
export interface ClientOptions extends Omit<Credentials, "isTicket"> {}

/** The positions of messages that were committed together. */
export interface PublishedBatch {
  readonly topic: string;
  readonly count: number;
  readonly firstId: string;
  readonly lastId: string;
  readonly firstOffset: number;
  readonly lastOffset: number;
}

export class Jangada {
  /** The topics themselves: list, create, change, delete. */
  readonly topics: Topics;
  /** The retention rules: set, list, delete, why. */
  readonly retention: RetentionRules;
  readonly #nodes: Nodes;
  readonly #credentials: Credentials;
  readonly #hasAddresses: boolean;
  #knowsDelays = false;

  /**
   * Takes the HTTP address of one node or of several: all serve the same, and when one dies the client goes on with the next. Left out: the
   * node that the page comes from, or the one on this machine. Throws `invalid_request`.
   */
  constructor(nodes?: string | URL | readonly (string | URL)[], options: ClientOptions = {}) {
    this.#nodes = new Nodes([nodes ?? page.location?.origin ?? "http://127.0.0.1:8080"].flat());
    this.#hasAddresses = nodes !== undefined;
    this.#credentials = checkedCredentials(options);
    this.retention = new RetentionRules(this.#ask);
    this.topics = new Topics(this.#nodes, this.#credentials);
  }

  /** Logs a web page in, with a cookie that counts for all its tabs and for `EventSource`. Throws `login_failed`, `cookie_refused`. */
  logIn(user: string, password: string, { signal }: Cancellable = {}): Promise<Identity> {
    return logIn(this.#nodes, { credentials: this.#credentials, signal }, user, password);
  }

  /** Removes the cookie. Subscriptions that need it end, in all tabs. Throws if a host cannot be reached: its cookie then stays. */
  logOut({ signal }: Cancellable = {}): Promise<void> {
    return logOut(this.#nodes, { credentials: this.#credentials, signal });
  }

  /** The user and the rights that the nodes see in this client. */
  whoAmI({ signal }: Cancellable = {}): Promise<Identity> {
    return identityAt(this.#nodes, { credentials: this.#credentials, signal });
  }

  /** Stores a message that is published exactly once when it is due, or at each time of a schedule. Throws `JangadaError`. */
  publish(topic: string, payload: Payload, options: PublishOptions & DelayOptions): Promise<Delayed>;
  /**
   * Publishes a message, and resolves once it is on the disks of a majority. Retries never publish it twice.
   * Throws `JangadaError`.
   */
  publish(
    topic: string,
    payload: Payload,
    options?: PublishOptions & Conditional & NoDelay,
  ): Promise<Published>;
  async publish(
    topic: string,
    payload: Payload,
    options: PublishOptions & Conditional & (DelayOptions | NoDelay) = {},
  ): Promise<Published | Delayed> {
    if ("ifVersion" in options || isScheduled(options))
      return onlyResult(await this.transaction({ publish: [{ ...options, topic, payload }] }, options));
    const request = { ...(await publishOne(payload, options)), path: topicPath(topic, "/messages") };
    if (isDelayed(options)) return this.#publishLater(topic, request, options);
    await this.#checkMarks(topic, options);
    return publishedIn(await this.#ask(request, options.timeoutMs));
  }

  /** Stores payloads that are published together when they are due. Throws `JangadaError`. */
  publishBatch(
    topic: string,
    payloads: readonly Payload[],
    options: BatchOptions & DelayOptions,
  ): Promise<Delayed>;
  /**
   * Publishes up to 10,000 payloads atomically and in order. Each is one line of text or a JSON value. Throws
   * `JangadaError`.
   */
  publishBatch(
    topic: string,
    payloads: readonly Payload[],
    options?: BatchOptions & NoDelay,
  ): Promise<PublishedBatch>;
  async publishBatch(
    topic: string,
    payloads: readonly Payload[],
    options: BatchOptions & (DelayOptions | NoDelay) = {},
  ): Promise<PublishedBatch | Delayed> {
    if ("ifVersion" in options || isScheduled(options))
      throw new JangadaError(
        "invalid_request",
        "a batch takes no condition and no schedule: use transaction",
      );
    const request = { ...publishLines(payloads, options), path: topicPath(topic, "/messages") };
    if (isDelayed(options)) return this.#publishLater(topic, request, options);
    await this.#checkMarks(topic, options);
    return shaped<PublishedBatch>(await this.#ask(request, options.timeoutMs), {
      topic: "string",
      count: "number",
      firstId: "string",
      lastId: "string",
      firstOffset: "number",
      lastOffset: "number",
    });
  }

  /**
   * Cancels a delayed message or a schedule. Resolves with false if none waits under this topic and key. Throws `JangadaError`, with
   * `mayBeDone` if the message is gone and a lost answer leaves open whether this call removed it.
   */
  async cancelDelayed(topic: string, key: string, { signal }: Cancellable = {}): Promise<boolean> {
    try {
      await this.#cancel(topic, key, signal);
      return true;
    } catch (failure) {
      const isNone = failure instanceof JangadaError && failure.code === "delayed_not_found";
      if (isNone && !failure.mayBeDone) return false;
      throw failure;
    }
  }

  /**
   * The jobs of a consumer, shared with its other workers. The loop survives lost connections and dead nodes, and extends
   * a job's lease until the job is answered or the loop goes on. A job without an answer is never done: it comes again.
   * Throws `JangadaError` for a permanent refusal.
   */
  consume(consumer: string, options: ConsumeOptions = {}): AsyncGenerator<Job, void, void> {
    return consume(this.#nodes, this.#credentials, consumer, options);
  }

  /**
   * The messages of one or more topics or filters (`+` for one level, `#` for all below). The subscription
   * survives lost connections and dead nodes without gaps or duplicates. It ends with `break`, `signal`, `until`, or
   * the deletion of its only topic. Throws `JangadaError` for a permanent refusal.
   */
  async *subscribe(
    filters: Subscribed,
    options: SubscribeOptions = {},
  ): AsyncGenerator<TopicMessage, void, void> {
    for await (const item of this.#subscription(filters, options).items()) {
      if (item.kind === "message") yield new TopicMessage(item.record, item.id === undefined);
      else if (item.kind === "gap") (options.onGap ?? warnOfEndlessWait)(item.gap);
    }
  }

  /**
   * Who is present on the topics of the filters: the whole list at first, and again after each change, oldest first. It is
   * right after lost connections and gaps too. Throws `JangadaError` for a permanent refusal.
   */
  async *presences(
    filters: Subscribed,
    options: PresencesOptions = {},
  ): AsyncGenerator<readonly Presence[], void, void> {
    yield* this.#subscription(filters, options).presences();
  }

  /** Makes a ticket, with which `subscribe` or an `EventSource` reads these filters without a login. Throws `JangadaError`. */
  createTicket(filters: string | readonly string[], options: TicketOptions = {}): Promise<Ticket> {
    return createTicket(this.#nodes, this.#credentials, [filters].flat(), options);
  }

  /**
   * The stored messages of topics or filters, oldest first. Throws `invalid_cursor`, and `topic_not_found` for a single
   * topic without `last` and `since`.
   */
  async *history(
    filters: string | readonly string[],
    options: HistoryOptions = {},
  ): AsyncGenerator<TopicMessage, void, void> {
    const records = historyRecords((path, query) => this.#get(path, query, options.signal), filters, options);
    for await (const record of records) yield new TopicMessage(record);
  }

  /** A topic's numbers by steps of time, for a chart. Throws `topic_not_found` and `invalid_request`. */
  async series(topic: string, options: SeriesOptions = {}): Promise<Series> {
    return seriesIn(await this.#ask(seriesRequest(topic, options)).catch(orUnsupported("series")));
  }

  /** The retained messages of topics or filters. */
  retainedMessages(
    filters: string | readonly string[],
    { signal }: Cancellable = {},
  ): AsyncGenerator<TopicMessage, void, void> {
    return retainedMessages((path, query) => this.#get(path, query, signal), filters);
  }

  /** A topic's retained message with its `version`, if it has one. */
  retained(topic: string, options: Cancellable = {}): Promise<TopicMessage | undefined> {
    return readRetained(this.#ask, topic, options);
  }

  /** Removes a topic's retained message. Throws `JangadaError`, such as `precondition_failed`. */
  clear(topic: string, options: Conditional & CallOptions = {}): Promise<Published> {
    return this.publish(topic, "", { ...options, retain: true });
  }

  /** Merges `changes` into a topic's retained JSON (RFC 7396), and resolves with the result. Throws `JangadaError`. */
  async patch(topic: string, changes: object, options: PatchOptions = {}): Promise<TopicMessage> {
    // Any other patch would replace the whole value.
    if (typeof changes !== "object" || changes === null || Array.isArray(changes))
      throw new JangadaError("invalid_request", "a patch is an object with the fields to change");
    return new TopicMessage(await sendPatch(this.#ask, topic, jsonOf(changes), options), true);
  }

  /**
   * Replaces a topic's retained JSON value by the result of `change`, exactly once. `change` runs again whenever another
   * writer was faster. Throws what `change` throws, and `JangadaError`.
   */
  update<Value>(topic: string, change: Change<Value>, options: UpdateOptions = {}): Promise<Updated<Value>> {
    return update(this.#ask, topic, change, options);
  }

  /** Does all of its parts, once, or none. Throws `JangadaError`, whose `part` names the one that failed. */
  async transaction(parts: Transaction, options: CallOptions = {}): Promise<Committed> {
    return commit(this.#ask, await transactionRequest(parts, options), options.timeoutMs);
  }

  /**
   * Publishes a request at most once, and resolves with its reply. Throws `JangadaError`, such as `no_reply`; with
   * `mayBeDone`, a responder may have carried the request out.
   */
  request(topic: string, payload: Payload = "", options: RequestOptions = {}): Promise<Reply> {
    return request(this.#nodes, this.#credentials, topic, payload, options);
  }

  /**
   * Answers each request under the filters with the result of `handler`, until `signal` is aborted. Throws `JangadaError`
   * if the subscription is refused for good.
   */
  respond(
    filters: string | readonly string[],
    handler: RequestHandler,
    options: RespondOptions = {},
  ): Promise<void> {
    return respond(this.subscribe(filters, options), handler, this.reply.bind(this), options);
  }

  /** Answers one request, which came as a message or as a job. Throws `JangadaError`. */
  async reply(
    { responseTopic, correlationData }: TopicMessage,
    payload: Payload,
    options: ReplyOptions = {},
  ): Promise<void> {
    if (responseTopic === undefined)
      throw new JangadaError("invalid_request", "the message is not a request: it has no responseTopic");
    const publish = await publishOne(payload, { ...options, ...(correlationData && { correlationData }) });
    await this.#ask({ ...publish, path: topicPath(responseTopic, "/messages") }, options.timeoutMs);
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
    const request = { path: "delayed", query: { topic, key }, signal, credentials: this.#credentials };
    return ask(this.#nodes, { method: "DELETE", ...request }, timeoutMs);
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

  readonly #ask: Ask = (request, timeoutMs) =>
    ask(this.#nodes, { ...request, credentials: this.#credentials }, timeoutMs);

  #subscription(subscribed: Subscribed, options: SubscribeOptions): Subscription {
    const client = { nodes: this.#nodes, credentials: this.#credentials, hasAddresses: this.#hasAddresses };
    return new Subscription(client, subscribed, options);
  }
}
