/**
 * Sets up a subscription's connection. Chooses how to authenticate: with a ticket (a signed URL), a cookie, a
 * token or a password. Also decides whether browser tabs share the connection.
 */
import { followWithCookie } from "./cookie-stream.js";
import { type Credentials, type Token, usesCookie } from "./credentials.js";
import { type ConnectionState, follow } from "./follow.js";
import type { MessageRecord } from "./message.js";
import { Nodes } from "./nodes.js";
import { page } from "./page.js";
import { type Presence, presenceLists } from "./presences.js";
import type { StreamRequest } from "./read-stream.js";
import type { ReadFrom } from "./shared-stream.js";
import {
  type Cursor,
  cursorOf,
  endsRetained,
  type Gap,
  RETAINED_PENDING,
  type StreamItem,
} from "./stream-item.js";
import { checkPresence, isReplay, presenceFields, type StreamOptions } from "./stream-options.js";
import type { LoopOptions } from "./subscription.js";
import { streamName, type Tabs, tabs } from "./tabs.js";
import { type TicketSource, ticketCredentials } from "./tickets.js";

/**
 * What to subscribe to: one or more topics or filters, or a ticket, which is a signed URL that names its own
 * topics.
 */
export type Subscribed = string | readonly string[] | { readonly ticket: TicketSource };

export interface SubscribeOptions extends StreamOptions, LoopOptions {
  /**
   * Where to start: `earliest`, or the id of the last processed message. By default, only new messages are
   * delivered. Do not pass the id of a message with `isRetained` set, because that message may be very old.
   */
  readonly from?: string;
  /**
   * Whether to deliver the matching retained messages first, with `isRetained` set. They are delivered again
   * if the connection is lost before all have arrived.
   */
  readonly retained?: boolean;
  /**
   * Whether a site's tabs share one connection for the same filters and presence. Defaults to `true`. History
   * and retained messages use a separate connection, which closes a few seconds later. Ignored with a
   * password, a ticket, `until`, or a `token` that is a function.
   */
  readonly isShared?: boolean;
  /** A token to use for this subscription instead of the client's credentials. */
  readonly token?: Token;
  /**
   * Called when retention has removed messages before this subscription could read them. The call comes after
   * the messages that precede the gap, and before those that follow it.
   */
  readonly onGap?: (gap: Gap) => void;
}

export type PresencesOptions = Omit<
  SubscribeOptions,
  "from" | "retained" | "last" | "since" | "until" | "onGap"
>;

/**
 * The number of consecutive connection failures after which a new ticket is requested. The node in the old
 * ticket's URL may be gone permanently, and a new ticket points to a working node.
 */
const TICKET_FAILURES_MAX = 3;

type OnConnection = (state: ConnectionState) => void;

export class Subscriber {
  readonly #nodes: Nodes;
  readonly #filters: readonly string[];
  readonly #credentials: Credentials;
  readonly #options: SubscribeOptions;
  readonly #signal: AbortSignal;
  readonly #tabs: Tabs | undefined;
  #failuresInRow = 0;
  readonly #onConnection: OnConnection = (state) => {
    this.#failuresInRow = state.state === "lost" ? this.#failuresInRow + 1 : 0;
    this.#options.onConnection?.(state);
  };

  /**
   * Prepares one subscription, without connecting yet. `client.hasAddresses` is false if the client was
   * created without node URLs. A subscription with a ticket (a signed URL) then connects to the node in that
   * URL.
   */
  constructor(
    client: { readonly nodes: Nodes; readonly credentials: Credentials; readonly hasAddresses: boolean },
    subscribed: Subscribed,
    options: SubscribeOptions,
  ) {
    const { nodes, credentials, hasAddresses } = client;
    const { withCredentials, fetch } = credentials;
    const { token, isShared = true, until } = options;
    this.#options = options;
    this.#signal = options.signal ?? new AbortController().signal;
    if (typeof subscribed === "object" && "ticket" in subscribed) {
      this.#nodes = hasAddresses ? nodes : new Nodes([nodes.current]);
      this.#filters = [];
      const onNode = (node: URL): void => {
        // Connect to the node named in the newly fetched ticket. Modify the URL object instead of replacing
        // it, because the request that is waiting for the ticket already holds that object.
        if (!hasAddresses) this.#nodes.current.href = node.href;
      };
      const isOutdated = (): boolean => !hasAddresses && this.#failuresInRow >= TICKET_FAILURES_MAX;
      this.#credentials = { ...ticketCredentials(subscribed.ticket, onNode, isOutdated), fetch };
      return;
    }
    checkPresence(options);
    this.#nodes = nodes;
    this.#filters = [subscribed].flat();
    this.#credentials = token === undefined ? credentials : { token, withCredentials, fetch };
    // Browser tabs share a connection under a Web Lock whose name identifies the user. That works only with a
    // cookie or a fixed token. A token function may return another user's token next time, and a password
    // must not appear in a lock name.
    const isNamed = usesCookie(this.#credentials) || typeof this.#credentials.token === "string";
    this.#tabs = isShared && isNamed && until === undefined ? tabs : undefined;
  }

  async *items(): AsyncGenerator<StreamItem, void, void> {
    const { from, retained = false, last, since } = this.#options;
    // `last` and `since` take precedence over `from: "earliest"`, but not over an event id.
    const wantsReplay = isReplay(this.#options) && (from === undefined || from === "earliest");
    const read = (cursor: Cursor, more: StreamOptions = {}) =>
      this.#read(cursor, { retained, signal: this.#signal, more }, this.#onConnection);
    if (!wantsReplay) return yield* read(cursorOf(from));
    if (this.#tabs === undefined) return yield* read("live", { last, since });
    // A stream shared between tabs cannot take the `last` and `since` options. Open a short-lived connection
    // to convert them to the event id at which to start.
    const start = await this.#place({ retained: false, more: { last, since } });
    if (typeof start !== "object") return;
    // A retained message may also be among the past messages being replayed. The suffix on the event id makes
    // the node send it only once, as part of the replay.
    yield* read(retained ? { after: start.after + RETAINED_PENDING } : start);
  }

  presences(): AsyncGenerator<readonly Presence[], void, void> {
    // A ticket (a signed URL) can announce its client as online on every connection, and the first connection
    // sets the announced `info`. So send these options even on the brief first connection, which only reads
    // who is online.
    const more = this.#credentials.isTicket ? presenceFields(this.#options) : {};
    return presenceLists(
      {
        snapshot: (onRetained, onOpen) => this.#place({ retained: true, more }, onRetained, onOpen),
        changes: (cursor, signal, onConnection) =>
          this.#read(cursor, { retained: false, signal }, onConnection),
      },
      this.#signal,
      this.#onConnection,
    );
  }

  /**
   * Connects briefly to learn the event id at which a subscription with the options `asked` would start. Any
   * retained messages that it asks for are passed to `onRetained` first. Returns `undefined` if aborted.
   */
  async #place(
    asked: Pick<StreamRequest, "retained" | "more">,
    onRetained?: (record: MessageRecord) => void,
    onOpen?: () => void,
  ): Promise<Cursor | undefined> {
    const request = {
      ...asked,
      filters: this.#filters,
      credentials: this.#credentials,
      signal: this.#signal,
    };
    const onLost: OnConnection = (state) => state.state === "lost" && this.#onConnection(state);
    // Reopen the stream if it ends early, which happens when its only topic is deleted.
    while (!this.#signal.aborted) {
      for await (const item of follow(this.#nodes, { ...request, tellsPlaces: true }, "live", onLost)) {
        if (item.kind === "open") onOpen?.();
        else if (item.kind === "message") onRetained?.(item.record);
        else if (item.kind === "place" && endsRetained(item)) return { after: item.id, isFresh: true };
      }
    }
    return undefined;
  }

  #read(
    start: Cursor,
    {
      retained,
      signal,
      more: replay,
    }: Pick<StreamRequest, "retained" | "more"> & { readonly signal: AbortSignal },
    onConnection: OnConnection,
  ): AsyncGenerator<StreamItem, void, void> {
    const nodes = this.#nodes;
    const credentials = this.#credentials;
    const more = { ...replay, ...presenceFields(this.#options), until: this.#options.until };
    const request = { filters: this.#filters, credentials, more };
    if (page.location !== undefined && usesCookie(credentials))
      return followWithCookie({ ...request, nodes, tabs: this.#tabs, retained, signal, onConnection }, start);
    const readFrom: ReadFrom = (cursor, ending, onState, isRetainedToo = false) =>
      follow(nodes, { ...request, retained: isRetainedToo, signal: ending }, cursor, onState);
    if (this.#tabs === undefined || typeof credentials.token !== "string")
      return readFrom(start, signal, onConnection, retained);
    const name = streamName(nodes, credentials.token, this.#filters, more);
    return this.#tabs.read(name, readFrom, start, signal, onConnection, retained);
  }
}
