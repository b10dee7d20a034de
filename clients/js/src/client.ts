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
  type NoDelay,
} from "./delays.js";
import { JangadaError } from "./errors.js";
import type { Request } from "./exchange.js";
import { type HistoryOptions, historyRecords, retainedMessages } from "./history.js";
import { type Identity, identityAt, logIn, logOut } from "./login.js";
import { checkedRecord, TopicMessage } from "./message.js";
import { Nodes } from "./nodes.js";
import { page } from "./page.js";
import type { Presence } from "./presences.js";
import {
  type BatchOptions,
  type Payload,
  type PublishOptions,
  publishLines,
  publishOne,
} from "./publishing.js";
import { RetentionRules } from "./retention.js";
import { type Series, type SeriesOptions, seriesIn, seriesRequest } from "./series.js";
import { shaped } from "./shape.js";
import { orUnsupported } from "./stream-options.js";
import {
  type PresencesOptions,
  type Subscribed,
  type SubscribeOptions,
  Subscription,
} from "./subscribing.js";
import { createTicket, type Ticket, type TicketOptions } from "./tickets.js";
import { type Cancellable, Topics } from "./topics.js";

/** How the client logs in. A web page without a token or a password uses the cookie of `logIn`. */
export interface ClientOptions extends Omit<Credentials, "isTicket"> {}

/** The position of a published message. */
export interface Published {
  readonly topic: string;
  readonly id: string;
  readonly offset: number;
  /** Commit time, milliseconds since 1970. */
  readonly timestamp: number;
}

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
    this.retention = new RetentionRules((request) => this.#ask(request));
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

  /** Stores a message that is published when it is due, exactly once. Throws `JangadaError`. */
  publish(topic: string, payload: Payload, options: PublishOptions & DelayOptions): Promise<Delayed>;
  /**
   * Publishes a message, and resolves once it is on the disks of a majority. Retries never publish it twice.
   * Throws `JangadaError`.
   */
  publish(topic: string, payload: Payload, options?: PublishOptions & NoDelay): Promise<Published>;
  async publish(
    topic: string,
    payload: Payload,
    options: PublishOptions & (DelayOptions | NoDelay) = {},
  ): Promise<Published | Delayed> {
    const request = { ...(await publishOne(payload, options)), path: topicPath(topic, "/messages") };
    if (isDelayed(options)) return this.#publishLater(topic, request, options);
    await this.#checkMarks(topic, options);
    return shaped<Published>(
      await ask(this.#nodes, { ...request, credentials: this.#credentials }, options.timeoutMs),
      {
        topic: "string",
        id: "string",
        offset: "number",
        timestamp: "number",
      },
    );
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
    const request = { ...publishLines(payloads, options), path: topicPath(topic, "/messages") };
    if (isDelayed(options)) return this.#publishLater(topic, request, options);
    await this.#checkMarks(topic, options);
    return shaped<PublishedBatch>(
      await ask(this.#nodes, { ...request, credentials: this.#credentials }, options.timeoutMs),
      {
        topic: "string",
        count: "number",
        firstId: "string",
        lastId: "string",
        firstOffset: "number",
        lastOffset: "number",
      },
    );
  }

  /**
   * Cancels a delayed message. Resolves with false if none waits under this topic and key. Throws `JangadaError`, with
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
      else if (item.kind === "gap") options.onGap?.(item.gap);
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

  /** A topic's retained message, if it has one. */
  async retained(topic: string, { signal }: Cancellable = {}): Promise<TopicMessage | undefined> {
    const path = topicPath(topic, "/retained");
    try {
      const record = await this.#get(path, {}, signal);
      return new TopicMessage(checkedRecord(record), true);
    } catch (failure) {
      const isNone = failure instanceof JangadaError && /^(topic|retained)_not_found$/.test(failure.code);
      if (isNone) return undefined;
      throw failure;
    }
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
    return delayedIn(
      await ask(this.#nodes, { ...request, query, credentials: this.#credentials }, timeoutMs),
    );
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

  #ask(request: Request): Promise<unknown> {
    return ask(this.#nodes, { ...request, credentials: this.#credentials });
  }

  #subscription(subscribed: Subscribed, options: SubscribeOptions): Subscription {
    const client = { nodes: this.#nodes, credentials: this.#credentials, hasAddresses: this.#hasAddresses };
    return new Subscription(client, subscribed, options);
  }
}
