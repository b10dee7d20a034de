/** Sets up a subscription's connection, and decides whether browser tabs share it. */

import { page } from "../browser/page.ts";
import { usesCookie } from "../credentials/credentials.ts";
import { type ConnectionState, follow } from "../streams/follow.ts";
import { type StreamStart, whilePageActive } from "../streams/page-lifecycle.ts";
import {
  type Cursor,
  cursorOf,
  type Gap,
  RETAINED_PENDING,
  type StreamItem,
} from "../streams/stream-item.ts";
import {
  isReplay,
  presenceFields,
  type ReplayOptions,
  type StreamOptions,
} from "../streams/stream-options.ts";
import type { ReadFrom } from "../tabs/shared-stream.ts";
import { streamName, tabPorts } from "../tabs/tab-ports.ts";
import { Tabs } from "../tabs/tabs.ts";
import { followWithCookie } from "./cookie-stream.ts";
import {
  type StreamClient,
  type StreamTarget,
  type Subscribed,
  streamTarget,
  type TargetOptions,
} from "./stream-target.ts";
import type { LoopOptions } from "./subscription.ts";

export interface SubscribeOptions extends StreamOptions, LoopOptions, TargetOptions {
  /**
   * Where the subscription starts: `earliest`, or the id of the last processed message. By default, only new
   * messages are delivered. Do not use the id of a message with `isRetained` set. It may be very old, and
   * everything published since then would be delivered again.
   */
  readonly from?: string;
  /**
   * Whether to deliver the matching retained messages first, with `isRetained` set. They are delivered again
   * whenever some may be missing: after a gap, a change of permissions, or a disconnect before all have arrived.
   */
  readonly retained?: boolean;
  /**
   * Called when retention has removed messages before this subscription could read them. The call comes after
   * the messages that precede the gap, and before those that follow it. Without it, a gap throws `no_longer_kept`, or
   * with `retained` or `latest` logs a warning.
   */
  readonly onGap?: (gap: Gap) => void;
}

type OnConnection = (state: ConnectionState) => void;

/** This page's streams that tabs share. It is created on first use, so that a bundler can leave it out. */
let tabs: Tabs | undefined;

export class Subscriber {
  readonly #target: StreamTarget;
  readonly #options: SubscribeOptions;
  readonly #signal: AbortSignal;
  readonly #tabs: Tabs | undefined;
  readonly #onConnection: OnConnection = (state) => {
    this.#target.noteState(state);
    this.#options.onConnection?.(state);
  };

  /** Prepares one subscription, without connecting yet. */
  constructor(client: StreamClient, subscribed: Subscribed, options: SubscribeOptions) {
    this.#target = streamTarget(client, subscribed, options);
    this.#options = options;
    this.#signal = options.signal ?? new AbortController().signal;
    tabs ??= tabPorts && new Tabs(tabPorts);
    if (this.#target.mayShareWithTabs && (options.until ?? options.latest) === undefined) this.#tabs = tabs;
  }

  /** `onStart` receives the starting event id if tabs share the stream, which then yields no item of kind `open`. */
  async *items(onStart: (cursor: Cursor) => void): AsyncGenerator<StreamItem, void, void> {
    const { from, retained = false, last, since } = this.#options;
    // The options `last` and `since` ask for past messages, and override `from: "earliest"`. They are ignored
    // if `from` is an event id, because the caller is then resuming.
    const wantsReplay = isReplay(this.#options) && (from === undefined || from === "earliest");
    const read = (cursor: Cursor, replay: ReplayOptions = {}) =>
      whilePageActive({ cursor, retained, signal: this.#signal, onStart }, (start) =>
        this.#read(start, replay),
      );
    if (!wantsReplay) return yield* read(cursorOf(from));
    if (this.#tabs === undefined) return yield* read("live", { last, since });
    // This subscriber wants past messages (`last` or `since`). Those options cannot be set on the connection
    // that browser tabs share, because they would affect every tab. So ask a node for the event id at which
    // those messages start, and subscribe from that id.
    const start = await this.#startOf({ last, since });
    if (start === undefined) return;
    onStart({ after: start });
    // If the caller wants both retained and past messages, one message may belong to both groups. Adding
    // `RETAINED_PENDING` to the starting event id makes the node send it only once, among the past messages.
    yield* read(retained ? { after: start + RETAINED_PENDING } : { after: start, isFresh: true });
  }

  /**
   * Asks a node for the event id at which the past messages start. It does so by subscribing, and disconnecting as
   * soon as the id arrives. Returns `undefined` if aborted.
   */
  async #startOf(replay: ReplayOptions): Promise<string | undefined> {
    const { nodes, filters, credentials } = this.#target;
    const more = { ...replay, waitForAccess: this.#options.waitForAccess };
    const onLost: OnConnection = (state) => state.state === "lost" && this.#onConnection(state);
    const items = whilePageActive(
      { cursor: "live", retained: false, signal: this.#signal },
      ({ cursor, signal }) =>
        follow(nodes, { filters, credentials, more, retained: false, signal }, cursor, onLost),
    );
    for await (const item of items) if (item.kind === "open") return item.id;
    return undefined;
  }

  #read(
    { cursor: start, retained, signal, onStart }: StreamStart,
    replay: ReplayOptions,
  ): AsyncGenerator<StreamItem, void, void> {
    const { nodes, filters, credentials } = this.#target;
    const onConnection = this.#onConnection;
    const { until, latest, publisher, waitForAccess } = this.#options;
    const more = { ...replay, ...presenceFields(this.#options), until, latest, publisher, waitForAccess };
    const request = { filters, credentials, more };
    if (page.location !== undefined && usesCookie(credentials))
      return followWithCookie(
        { ...request, nodes, tabs: this.#tabs, retained, signal, onConnection },
        start,
        onStart,
      );
    const readFrom: ReadFrom = (cursor, ending, onState, isRetainedToo = false) =>
      follow(nodes, { ...request, retained: isRetainedToo, signal: ending }, cursor, onState);
    if (this.#tabs === undefined || typeof credentials.token !== "string")
      return readFrom(start, signal, onConnection, retained);
    const name = streamName(nodes, credentials.token, filters, more);
    return this.#tabs.read(name, readFrom, start, signal, onConnection, retained, onStart);
  }
}
