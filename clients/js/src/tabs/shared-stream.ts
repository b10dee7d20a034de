/**
 * Lets browser tabs with the same subscription share one SSE connection, because browsers allow only six
 * HTTP/1.1 connections per server.
 *
 * The tab that holds a Web Lock opens the connection and broadcasts its events to the other tabs. When that
 * tab closes, another takes over. Every tab buffers the most recent events. A subscriber that needs events
 * which are not buffered opens its own connection until it has caught up.
 */

import { Condition } from "../base/condition.ts";
import type { Channel } from "../browser/page.ts";
import type { ConnectionState } from "../streams/follow.ts";
import { type Cursor, isAtOrBefore, type StreamItem } from "../streams/stream-item.ts";
import { HELLO_MS_MAX, TabElection } from "./tab-election.ts";
import type { TabPorts } from "./tab-ports.ts";
import { type Mark, Tail } from "./tail.ts";

type TabMessage =
  /**
   * Sent by a browser tab that starts using a shared stream. It asks the tab that holds the connection for
   * the stream's recent events.
   */
  | { readonly kind: "hello" }
  /**
   * The reply to a new browser tab's `hello`. The tab that holds the shared connection sends its recent
   * events and the connection's state.
   */
  | {
      readonly kind: "content";
      readonly begins: Mark;
      readonly items: readonly StreamItem[];
      readonly isPresent: boolean;
      readonly state: ConnectionState | undefined;
    }
  | { readonly kind: "item"; readonly after: Mark; readonly item: StreamItem }
  | { readonly kind: "state"; readonly state: ConnectionState }
  /**
   * An SSE heartbeat, which the browser tab with the connection relays to the other tabs every 15 s while
   * there are no events. For example, `after` 40 and `upTo` 90 mean that the last event had id 40, and that
   * none of the node's messages 41 to 90 matched the subscription.
   */
  | { readonly kind: "idle"; readonly after: Mark; readonly upTo: Mark };

/**
 * Opens a subscription's connection to a node, and yields its events from `cursor` on. If `retained` is set,
 * the retained messages of the subscribed topics come first.
 */
export type ReadFrom = (
  cursor: Cursor,
  signal: AbortSignal,
  onConnection: (state: ConnectionState) => void,
  retained?: boolean,
) => AsyncGenerator<StreamItem, void, void>;

/** One subscription in this browser tab that reads from a stream shared by all tabs. */
interface Reader {
  /**
   * Where this subscriber continues reading, usually after the id of its last event. If the subscriber wants
   * no past messages, the value is "live" until the event id of its starting point is known.
   */
  cursor: Cursor;
  /**
   * Whether this subscriber has yet to receive the retained messages that it asked for. Browser tabs do not
   * share those, so it fetches them over its own connection.
   */
  retained: boolean;
  reads: "nothing yet" | "tail" | "node";
  /**
   * The non-retryable error with which the SSE connection shared by the browser tabs has failed, if any. This
   * subscription throws it on its next read.
   */
  refusal?: unknown;
  readonly onConnection: (state: ConnectionState) => void;
  /**
   * Called with the event id after which the subscription starts, as soon as that is known. If the caller has
   * to resubscribe before the first message arrives, it can resume from this id and miss nothing.
   */
  readonly onStart: ((place: Cursor) => void) | undefined;
}

export class SharedStream {
  readonly #readFrom: ReadFrom;
  readonly #channel: Channel;
  readonly #election: TabElection;
  readonly #onEnd: () => void;
  readonly #readers = new Set<Reader>();
  readonly #changed = new Condition();
  readonly #over = new AbortController();
  #tail: Tail | undefined;
  #state: ConnectionState | undefined;
  /**
   * Browser tabs queue for a Web Lock, and its holder opens the SSE connection for all of them. This promise
   * is set once this tab has joined that queue.
   */
  #turn: Promise<void> | undefined;

  /**
   * Connects this browser tab to the other tabs that share the SSE subscription called `name`. `readFrom`
   * opens a connection to a node. `onEnd` is called when this tab has no subscribers left or the subscription
   * has ended. After `onEnd`, a new subscriber needs a new instance.
   */
  constructor(name: string, { locks, channel }: TabPorts, readFrom: ReadFrom, onEnd: () => void) {
    this.#readFrom = readFrom;
    this.#onEnd = onEnd;
    this.#channel = channel(name, (message) => this.#receive(message as TabMessage));
    this.#election = new TabElection(locks, name, (signal) => this.#lead(signal));
    this.#channel.postMessage({ kind: "hello" } satisfies TabMessage);
  }

  /**
   * Yields a subscription's events from `cursor` on. Normally they come from one SSE connection that all
   * browser tabs share, whose recent events are buffered. If the events after `cursor` are not buffered, a
   * temporary connection fetches them first.
   */
  async *read(
    cursor: Cursor,
    signal: AbortSignal,
    onConnection: (state: ConnectionState) => void,
    retained = false,
    onStart?: Reader["onStart"],
  ): AsyncGenerator<StreamItem, void, void> {
    const reader: Reader = { cursor, retained, reads: "nothing yet", onConnection, onStart };
    this.#readers.add(reader);
    try {
      while (!signal.aborted) {
        if (!reader.retained) await this.#awaitTail(reader, signal);
        if (reader.refusal !== undefined) throw reader.refusal;
        const place = this.#placeOf(reader);
        const items =
          place === undefined
            ? this.#readFromNode(reader, signal)
            : this.#readFromTail(reader, place, signal);
        for await (const item of items) {
          if (item.id !== undefined) reader.cursor = { after: item.id };
          yield item;
          if (item.kind === "deleted") return;
        }
      }
    } finally {
      this.#readers.delete(reader);
      if (this.#readers.size === 0) this.#end();
    }
  }

  /**
   * Waits until this browser tab can read from the SSE connection that all tabs share. The tab requests a Web
   * Lock, which decides who opens that connection:
   * - If this tab gets the lock, the wait ends when it has connected or failed permanently.
   * - Otherwise the wait ends when the lock's holder sends its events, or after `HELLO_MS_MAX`.
   */
  async #awaitTail(reader: Reader, signal: AbortSignal): Promise<void> {
    this.#turn ??= this.#election.take(this.#over.signal);
    let isOver = false;
    const timeout = setTimeout(() => {
      isOver = true;
      this.#changed.notify();
    }, HELLO_MS_MAX);
    const isLate = (): boolean => !this.#election.isLeader && isOver;
    while (this.#tail === undefined && reader.refusal === undefined && !signal.aborted && !isLate()) {
      await this.#changed.wait(signal);
    }
    clearTimeout(timeout);
  }

  /**
   * Finds where the subscriber `reader` should continue in this browser tab's buffer of recent SSE events,
   * and returns that index. Returns `undefined` if the buffer lacks what the subscriber needs, such as older
   * or retained messages. The subscriber must then fetch those from a node.
   */
  #placeOf(reader: Reader): number | undefined {
    if (this.#tail === undefined || reader.retained) return undefined;
    if (reader.cursor === "live") {
      if (!this.#tail.isPresent) return undefined;
      // This subscriber wants only new messages, so start it after the newest buffered event. Save that
      // event's id, so that the subscriber can resume from it if it falls behind.
      reader.cursor = cursorAt(this.#tail.ends);
      reader.onStart?.(reader.cursor);
    }
    const mark = markOf(reader.cursor);
    return this.#tail.placeAfter(mark) ?? (isFresh(reader.cursor) ? this.#tail.placeBefore(mark) : undefined);
  }

  /**
   * Yields events for the subscriber `reader` over a temporary connection of its own. Stops once the
   * subscriber has caught up and can switch to the connection that all browser tabs share.
   */
  async *#readFromNode(reader: Reader, signal: AbortSignal): AsyncGenerator<StreamItem, void, void> {
    reader.reads = "node";
    for await (const item of this.#readFrom(reader.cursor, signal, reader.onConnection, reader.retained)) {
      if (item.kind === "idle") {
        // A heartbeat tells the caller that all retained messages have arrived, in case it resubscribes.
        if (reader.retained) yield item;
        if (this.#joinWhenIdle(reader, item.upTo)) break;
      } else if (item.kind === "open") {
        if (item.id !== undefined) reader.onStart?.({ after: item.id });
      } else if (item.kind === "place") yield item;
      else {
        yield item;
        if (item.id !== undefined && this.#canJoinAfter(item.id)) break;
      }
    }
    reader.reads = "nothing yet";
    reader.retained = false;
  }

  /**
   * Returns whether a subscriber that has read up to the event `id` on its own SSE connection should switch
   * to the connection that browser tabs share.
   *
   * It should if the shared connection's buffered events continue right after `id`, so that none is missed.
   * It also should if this tab has not tried sharing yet, because it first had to fetch retained messages.
   */
  #canJoinAfter(id: Mark): boolean {
    return this.#turn === undefined || this.#tail?.placeAfter(id) !== undefined;
  }

  /**
   * Tries to move an idle subscriber from its private SSE connection to the one that browser tabs share.
   * Returns false if that could skip or repeat an event. `upTo` is the event id that the private connection
   * has reached, according to its latest heartbeat.
   */
  #joinWhenIdle(reader: Reader, upTo: Mark): boolean {
    if (this.#turn === undefined) {
      if (reader.cursor === "live") reader.cursor = cursorAt(upTo);
      return true;
    }
    const tail = this.#tail;
    if (tail === undefined || tail.endsAfter(upTo) || !tail.isQuietAfter(markOf(reader.cursor))) return false;
    reader.cursor = cursorAt(tail.ends);
    return true;
  }

  /**
   * Yields events from the buffer of the SSE connection that browser tabs share, starting at index `from`.
   * Ends if that connection fails permanently, or if `reader` is so slow that its next event has left the
   * buffer.
   */
  async *#readFromTail(
    reader: Reader,
    from: number,
    signal: AbortSignal,
  ): AsyncGenerator<StreamItem, void, void> {
    reader.reads = "tail";
    if (this.#state !== undefined) reader.onConnection(this.#state);
    for (let place = from; ; place += 1) {
      const item = await this.#tail?.at(place, signal);
      if (item === undefined) return;
      if (!isFresh(reader.cursor) || !isBefore(item, markOf(reader.cursor))) yield item;
    }
  }

  /**
   * Opens the SSE connection on behalf of all browser tabs, and broadcasts its events to them. Runs only in
   * the tab that holds the Web Lock.
   *
   * When taking over from another tab, it resumes after the last event received from that tab. Otherwise it
   * starts where this tab's first subscriber asked to start.
   */
  async #lead(signal: AbortSignal): Promise<void> {
    for (const first of this.#readers) {
      try {
        await this.#leadFrom(this.#tail === undefined ? first.cursor : cursorAt(this.#tail.ends), signal);
        return;
      } catch (refusal) {
        // The SSE connection that browser tabs share has failed permanently, so pass the error to this tab's
        // subscribers.
        //
        // If it never opened (`#tail` is unset), the node may just have rejected the starting event id, which
        // the subscriber `first` chose. Then fail only that subscriber, and try again with the next one's id.
        this.#refuse(refusal, this.#tail === undefined ? [first] : [...this.#readers]);
      }
    }
  }

  async #leadFrom(start: Cursor, signal: AbortSignal): Promise<void> {
    // The id of the last event received on this connection. It is broadcast with the next event, so that tabs
    // can tell whether they missed one. This tab's event buffer is no reliable source for it, because another
    // tab may still send outdated events there.
    let after = markOf(start);
    const items = this.#readFrom(start, signal, (state) => this.#broadcast({ kind: "state", state }));
    for await (const item of items) {
      if (item.kind === "idle") this.#broadcast({ kind: "idle", after, upTo: item.upTo });
      else if (item.kind !== "open") this.#broadcast({ kind: "item", after, item });
      after = item.id ?? after;
      if (item.kind === "open" && this.#tail === undefined) {
        this.#begin(new Tail(after, [], start === "live"));
        this.#sendTail();
      }
    }
  }

  #refuse(refusal: unknown, readers: readonly Reader[]): void {
    for (const reader of readers) {
      reader.refusal = refusal;
      this.#readers.delete(reader);
    }
    this.#changed.notify();
    if (this.#readers.size > 0) return;
    this.#tail?.close();
    this.#end();
  }

  #begin(tail: Tail): void {
    if (this.#tail !== undefined) return;
    this.#tail = tail;
    this.#changed.notify();
  }

  /** Sends a message to every browser tab that shares this stream, including this tab. */
  #broadcast(message: TabMessage): void {
    if (this.#over.signal.aborted) return;
    this.#channel.postMessage(message);
    this.#receive(message);
  }

  #receive(message: TabMessage): void {
    if (message.kind !== "hello") this.#election.onHeard();
    switch (message.kind) {
      case "hello":
        this.#sendTail();
        break;
      case "content":
        // The browser tab that holds the shared SSE connection tells each new tab whether that connection is
        // up. All tabs receive this broadcast, so use it only if this tab is new: it has no event buffer
        // (`#tail`) or no connection state yet.
        if (message.state !== undefined && (this.#tail === undefined || this.#state === undefined))
          this.#show(message.state);
        if (this.#tail !== undefined) break;
        this.#begin(new Tail(message.begins, message.items, message.isPresent));
        break;
      case "item":
        this.#begin(new Tail(message.after));
        this.#tail?.append(message.after, message.item);
        if (message.item.kind === "deleted") this.#end();
        break;
      case "state":
        this.#show(message.state);
        break;
      case "idle":
        this.#tail?.recordIdle(message.after, message.upTo);
    }
  }

  #show(state: ConnectionState): void {
    this.#state = state;
    for (const { onConnection, reads } of this.#readers) {
      // Tell the subscribers that read from the browser tabs' shared connection ("tail") that it has opened
      // or was lost. Subscribers that have not started reading ("nothing yet") hear only of a loss. Telling
      // them "open" would be premature, because they may still have to open their own connection for older
      // messages.
      if (reads === "tail" || (reads === "nothing yet" && state.state === "lost")) onConnection(state);
    }
  }

  /**
   * Sends the stream's recent events to the other browser tabs, so that new tabs can fill their buffers. Does
   * nothing unless this tab holds the shared connection.
   */
  #sendTail(): void {
    if (!this.#election.isLeader || this.#tail === undefined) return;
    const { begins, items, isPresent } = this.#tail;
    const message: TabMessage = { kind: "content", begins, items, isPresent, state: this.#state };
    this.#channel.postMessage(message);
  }

  #end(): void {
    if (this.#over.signal.aborted) return;
    this.#over.abort();
    this.#channel.close();
    this.#onEnd();
  }
}

/**
 * Returns whether a subscription starts at an event id that a node reported moments ago. Such an id is recent
 * enough for the subscription to use the live SSE connection that browser tabs share. It need not open its
 * own connection to fetch past messages.
 */
function isFresh(cursor: Cursor): boolean {
  return typeof cursor === "object" && cursor.isFresh === true;
}

function isBefore(item: StreamItem, mark: Mark): boolean {
  return isAtOrBefore((item.kind === "gap" ? item.gap.resumedAt : item.id) ?? "", mark);
}

function cursorAt(mark: Mark): Cursor {
  return mark === "earliest" || mark === "live" ? mark : { after: mark };
}

function markOf(cursor: Cursor): Mark {
  return typeof cursor === "object" ? cursor.after : cursor;
}
