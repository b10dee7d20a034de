/** Chooses how a subscription is read: by a ticket, a cookie or another login, alone or together with other tabs. */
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
import { checkPresence, isPast, presenceFields, type StreamOptions } from "./stream-options.js";
import type { LoopOptions } from "./subscription.js";
import { streamName, type Tabs, tabs } from "./tabs.js";
import { type TicketSource, ticketCredentials } from "./tickets.js";

/** A topic, a filter, several of them, or those of a ticket. */
export type Subscribed = string | readonly string[] | { readonly ticket: TicketSource };

export interface SubscribeOptions extends StreamOptions, LoopOptions {
  /**
   * `earliest`, or the id of the last message processed; by default the subscription starts live. Do not pass
   * the id of a message that `isRetained`: its position may be far in the past.
   */
  readonly from?: string;
  /** Matching retained messages come first, marked `isRetained`; once more when the connection is lost among them. */
  readonly retained?: boolean;
  /**
   * Whether a site's tabs share one connection for the same filters and presence (true). Older and retained messages
   * come over a separate connection, which closes some seconds later. Ignored with a password, a ticket, `until`, or a
   * `token` that is a function.
   */
  readonly isShared?: boolean;
  /** Instead of the client's own login. */
  readonly token?: Token;
  /** Messages were trimmed before they could be read. Called in its place between the messages. */
  readonly onGap?: (gap: Gap) => void;
}

export type PresencesOptions = Omit<
  SubscribeOptions,
  "from" | "retained" | "last" | "since" | "until" | "onGap"
>;

/** The node that a ticket names may be gone for good, and a new ticket names one that answers. */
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

  /** Without `hasAddresses` the client's nodes are only a default, and a ticket is followed at its own address. */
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
        // In place, since a request that is waiting for this ticket has the address already.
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
    // A function may give another user's token next time, and a password must not stand in the name of a lock.
    const isNamed = usesCookie(this.#credentials) || typeof this.#credentials.token === "string";
    this.#tabs = isShared && isNamed && until === undefined ? tabs : undefined;
  }

  async *items(): AsyncGenerator<StreamItem, void, void> {
    const { from, retained = false, last, since } = this.#options;
    // `earliest` is no event id, so the past is stronger.
    const wantsPast = isPast(this.#options) && (from === undefined || from === "earliest");
    const read = (cursor: Cursor, more: StreamOptions = {}) =>
      this.#read(cursor, { retained, signal: this.#signal, more }, this.#onConnection);
    if (!wantsPast) return yield* read(cursorOf(from));
    if (this.#tabs === undefined) return yield* read("live", { last, since });
    // Tabs share by cursors, so a short connection first finds where the past begins.
    const start = await this.#place({ retained: false, more: { last, since } });
    if (typeof start !== "object") return;
    // A retained message that is part of that past comes once, in its place.
    yield* read(retained ? { after: start.after + RETAINED_PENDING } : start);
  }

  presences(): AsyncGenerator<readonly Presence[], void, void> {
    // Every connection of a ticket holds its presence, and the first one gives the info.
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

  /** Opens a stream only up to its first place after the retained messages. `undefined` once aborted. */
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
    // A stream of one topic ends when that is deleted.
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
      more: past,
    }: Pick<StreamRequest, "retained" | "more"> & { readonly signal: AbortSignal },
    onConnection: OnConnection,
  ): AsyncGenerator<StreamItem, void, void> {
    const nodes = this.#nodes;
    const credentials = this.#credentials;
    const more = { ...past, ...presenceFields(this.#options), until: this.#options.until };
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
