/**
 * Chooses how a subscription connects: with a ticket, a cookie or other credentials, and over a dedicated
 * connection or one shared between tabs.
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

/** What to subscribe to: one or more topics or filters, or the topics of a ticket. */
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
   * Called when retention removed messages before they could be read. The call happens at the gap's position
   * in the message order.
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
   * `hasAddresses` is false if the client was created without node URLs. A ticket subscription then connects
   * to the node in the ticket's URL.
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
        // Mutate the URL in place, because the request that is waiting for this ticket already has a
        // reference to it.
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
    // Share between tabs only with a cookie or a fixed token, because the identity is part of the Web Lock's
    // name. A token function may return another user's token next time, and a password must not appear in a
    // lock name.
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
    // A shared stream needs a cursor, so first resolve `last` and `since` to one with a short-lived
    // connection.
    const start = await this.#place({ retained: false, more: { last, since } });
    if (typeof start !== "object") return;
    // Mark the cursor so that a retained message within the replayed range is delivered only once, in stream
    // order.
    yield* read(retained ? { after: start.after + RETAINED_PENDING } : start);
  }

  presences(): AsyncGenerator<readonly Presence[], void, void> {
    // With a ticket, send the presence options on the snapshot connection too. Every connection of a ticket
    // registers its presence, and the first one sets `info`.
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
   * Opens a temporary stream, reads its retained messages if requested, and returns the cursor that follows
   * them. Returns `undefined` if aborted.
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
