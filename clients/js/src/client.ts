/** The client of a node or cluster: publishes, subscribes and reads history, with failover between nodes. */
import { topicPath } from "./address.js";
import { ask } from "./ask.js";
import { type ConsumeOptions, consume, type Job } from "./consume.js";
import { followWithCookie } from "./cookie-stream.js";
import { type Credentials, checkedCredentials, type Token, usesCookie } from "./credentials.js";
import {
  checkDelays,
  type Delayed,
  type DelayOptions,
  delayedIn,
  delayQuery,
  isDelayed,
  type NoDelay,
} from "./delays.js";
import { JangadaError } from "./errors.js";
import type { Request } from "./exchange.js";
import { type ConnectionState, follow } from "./follow.js";
import { type Identity, identityAt, logIn, logOut } from "./login.js";
import { checkedRecord, TopicMessage } from "./message.js";
import { Nodes } from "./nodes.js";
import { page } from "./page.js";
import {
  type BatchOptions,
  type Payload,
  type PublishOptions,
  publishLines,
  publishOne,
} from "./publishing.js";
import { shaped } from "./shape.js";
import type { ReadFrom } from "./shared-stream.js";
import { cursorOf, type Gap, type StreamItem } from "./stream-item.js";
import { streamName, tabs } from "./tabs.js";
import { type Cancellable, Topics } from "./topics.js";

/** How the client logs in. A web page without a token or a password uses the cookie of `logIn`. */
export interface ClientOptions extends Credentials {}

export interface SubscribeOptions {
  /**
   * `earliest`, or the id of the last message processed; by default the subscription starts live. Do not pass
   * the id of a message that `isRetained`: its position may be far in the past.
   */
  readonly from?: string;
  /** Matching retained messages come first, marked `isRetained`; once more when the connection is lost among them. */
  readonly retained?: boolean;
  /** Ends the subscription, as `break` does. */
  readonly signal?: AbortSignal;
  /**
   * Whether a site's tabs share one connection for the same filters (true). Older and retained messages come
   * over a separate connection, which closes some seconds later. Ignored with a password, or a `token` that
   * is a function.
   */
  readonly isShared?: boolean;
  /** Instead of the client's own login. */
  readonly token?: Token;
  /** Messages were trimmed before they could be read. Called in its place between the messages. */
  readonly onGap?: (gap: Gap) => void;
  /** The connection was made, or lost; it is made again by itself. */
  readonly onConnection?: (state: ConnectionState) => void;
}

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
  readonly #nodes: Nodes;
  readonly #credentials: Credentials;
  #knowsDelays = false;

  /**
   * Takes the HTTP address of one node or of several: all serve the same, and when one dies the client goes on with the next. Left out: the
   * node that the page comes from, or the one on this machine. Throws `invalid_request`.
   */
  constructor(
    nodes: string | URL | readonly (string | URL)[] = page.location?.origin ?? "http://127.0.0.1:8080",
    options: ClientOptions = {},
  ) {
    this.#nodes = new Nodes([nodes].flat());
    this.#credentials = checkedCredentials(options);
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
   * survives lost connections and dead nodes without gaps or duplicates. It ends with `break`, `signal`, or
   * the deletion of its only topic. Throws `JangadaError` for a permanent refusal.
   */
  async *subscribe(
    filters: string | readonly string[],
    options: SubscribeOptions = {},
  ): AsyncGenerator<TopicMessage, void, void> {
    for await (const item of this.#items([filters].flat(), options)) {
      if (item.kind === "message") yield new TopicMessage(item.record, item.id === undefined);
      else if (item.kind === "gap") options.onGap?.(item.gap);
    }
  }

  /**
   * A topic's stored messages, oldest first, optionally `after` an event id. Throws `topic_not_found`,
   * `invalid_cursor`.
   */
  async *history(
    topic: string,
    { after, signal, onGap }: Pick<SubscribeOptions, "signal" | "onGap"> & { readonly after?: string } = {},
  ): AsyncGenerator<TopicMessage, void, void> {
    const path = topicPath(topic, "/messages");
    let cursor: string | undefined = after;
    do {
      const query = { after: cursor, limit: HISTORY_PAGE_MESSAGES };
      const answer = await ask(this.#nodes, {
        method: "GET",
        path,
        query,
        signal,
        credentials: this.#credentials,
      });
      const page = shaped<HistoryPage>(answer, { messages: "object", next: "any" });
      if (page.gap !== undefined) onGap?.(page.gap);
      for (const record of page.messages) yield new TopicMessage(checkedRecord(record));
      cursor = page.next ?? undefined;
    } while (cursor !== undefined);
  }

  /** A topic's retained message, if it has one. */
  async retained(topic: string, { signal }: Cancellable = {}): Promise<TopicMessage | undefined> {
    const path = topicPath(topic, "/retained");
    try {
      const record = await ask(this.#nodes, { method: "GET", path, signal, credentials: this.#credentials });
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

  #items(filters: readonly string[], options: SubscribeOptions): AsyncGenerator<StreamItem, void, void> {
    const { from, retained = false, isShared = true } = options;
    const { withCredentials } = this.#credentials;
    const credentials =
      options.token === undefined ? this.#credentials : { token: options.token, withCredentials };
    const nodes = this.#nodes;
    const signal = options.signal ?? new AbortController().signal;
    const onConnection = (state: ConnectionState): void => options.onConnection?.(state);
    const sharing = isShared ? tabs : undefined;
    if (page.location !== undefined && usesCookie(credentials)) {
      const stream = { nodes, tabs: sharing, filters, retained, credentials, signal, onConnection };
      return followWithCookie(stream, cursorOf(from));
    }
    const readFrom: ReadFrom = (cursor, ending, onState, isRetainedToo = false) =>
      follow(nodes, { filters, retained: isRetainedToo, credentials, signal: ending }, cursor, onState);
    // A function may give another user's token next time, and a password must not stand in the name of a lock.
    if (sharing === undefined || typeof credentials.token !== "string") {
      return readFrom(cursorOf(from), signal, onConnection, retained);
    }
    const name = streamName(nodes, credentials.token, filters);
    return sharing.read(name, readFrom, cursorOf(from), signal, onConnection, retained);
  }
}

const HISTORY_PAGE_MESSAGES = 500;

interface HistoryPage {
  readonly messages: readonly unknown[];
  readonly next: string | null;
  readonly gap?: Gap;
}
