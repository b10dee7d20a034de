/**
 * Shares one stream among all tabs of a site, because browsers allow only six HTTP/1.1 connections per site.
 *
 * The tab that holds a Web Lock is the leader. It reads from a node and broadcasts the items, and every tab
 * keeps the most recent ones in a buffer (`Tail`). When the leader closes, the next tab takes over. A
 * subscriber whose cursor is outside the buffer uses its own connection until it has caught up, so no message
 * is lost.
 */

import { Condition } from "./condition.js";
import type { ConnectionState } from "./follow.js";
import type { Channel, Locks } from "./page.js";
import type { Cursor, StreamItem } from "./stream-item.js";
import { TabElection } from "./tab-election.js";
import { isAtOrBefore, type Mark, Tail } from "./tail.js";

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
   * A heartbeat from the browser tab that holds the shared connection, sent at least every 15 s. It confirms
   * that the stream has no events between the event ids `after` and `upTo`.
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

export interface TabPorts {
  readonly locks: Locks;
  /** Joins the named channel; `receive` gets the messages of the other tabs. */
  readonly channel: (name: string, receive: (message: unknown) => void) => Channel;
}

/**
 * How long a browser tab waits for another tab to send it the recent events of their shared stream. After
 * this time, it connects to a node itself.
 */
const HELLO_MS_MAX = 1_000;
/**
 * If the browser tab that holds the shared connection sends nothing for this long, it is considered frozen,
 * and another tab takes over.
 */
const SILENCE_MS_MAX = 40_000;
const SILENCE_CHECK_MS = 5_000;

/** One subscription in this browser tab that reads from a stream shared by all tabs. */
interface Reader {
  /**
   * Where this subscriber continues reading. An initial "live" (new messages only) is replaced by an event id
   * once the subscriber receives an event or starts reading the buffer of shared events.
   */
  cursor: Cursor;
  /**
   * Whether this subscriber has yet to receive the retained messages that it asked for. Browser tabs do not
   * share those, so it fetches them over its own connection.
   */
  retained: boolean;
  reads: "nothing yet" | "tail" | "node";
  /**
   * Set when the connection shared between tabs has failed with a non-retryable error. This subscriber's
   * iterator then throws it.
   */
  refusal?: unknown;
  readonly onConnection: (state: ConnectionState) => void;
  /**
   * Reports the event id at which a subscription to new messages actually starts. The caller can then
   * resubscribe without loss, even if no message has arrived yet.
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
  readonly #watch: ReturnType<typeof setInterval>;
  #tail: Tail | undefined;
  #state: ConnectionState | undefined;
  #heardAtMs = performance.now();
  /**
   * This browser tab's request for the Web Lock that decides which tab holds the shared connection. It is
   * `undefined` until the tab has asked for the lock.
   */
  #turn: Promise<void> | undefined;

  /**
   * Joins the stream that browser tabs share under `name`. `readFrom` opens a connection when this tab needs
   * one. `onEnd` is called when this tab's last subscriber has left or the stream has ended, after which this
   * object must not be used.
   */
  constructor(name: string, { locks, channel }: TabPorts, readFrom: ReadFrom, onEnd: () => void) {
    this.#readFrom = readFrom;
    this.#onEnd = onEnd;
    this.#channel = channel(name, (message) => this.#receive(message as TabMessage));
    this.#election = new TabElection(locks, name, (signal) => this.#lead(signal));
    this.#watch = setInterval(() => this.#replaceFrozen(), SILENCE_CHECK_MS);
    this.#channel.postMessage({ kind: "hello" } satisfies TabMessage);
  }

  /**
   * Yields a subscription's events from `cursor` on. They come from the buffer of recent events that browser
   * tabs share. If `cursor` is outside that buffer, a separate connection is used to catch up.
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
   * Offers this browser tab as the holder of the shared connection, then waits until its buffer of recent
   * events has been initialized. If another tab holds the connection, stops waiting after `HELLO_MS_MAX`.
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
   * Returns the index of a subscriber's next event in the buffer of recent events that tabs share. Returns
   * `undefined` if the subscriber must first catch up over its own connection.
   */
  #placeOf(reader: Reader): number | undefined {
    if (this.#tail === undefined || reader.retained) return undefined;
    if (reader.cursor === "live") {
      if (!this.#tail.isPresent) return undefined;
      // Replace "live" (new messages only) with the id of the newest buffered event. If the subscriber later
      // falls behind, it can resume from that id without losing messages.
      reader.cursor = cursorAt(this.#tail.ends);
      reader.onStart?.(reader.cursor);
    }
    const mark = markOf(reader.cursor);
    return this.#tail.placeAfter(mark) ?? (isFresh(reader.cursor) ? this.#tail.placeBefore(mark) : undefined);
  }

  /**
   * Yields a subscriber's events from its own connection to a node. Stops once it has caught up with the
   * events that browser tabs share.
   */
  async *#readFromNode(reader: Reader, signal: AbortSignal): AsyncGenerator<StreamItem, void, void> {
    reader.reads = "node";
    for await (const item of this.#readFrom(reader.cursor, signal, reader.onConnection, reader.retained)) {
      if (item.kind === "idle") {
        if (this.#joinWhenIdle(reader, item.upTo)) break;
      } else if (item.kind === "open") {
        if (item.id !== undefined) reader.onStart?.({ after: item.id });
      } else {
        yield item;
        if (item.id !== undefined && this.#canJoinAfter(item.id)) break;
      }
    }
    reader.reads = "nothing yet";
    reader.retained = false;
  }

  /**
   * Returns whether a subscriber that has read up to event `id` can close its own connection and use the one
   * that tabs share. It can if `id` is among the buffered shared events.
   *
   * Also returns true if this tab has not yet offered to hold the shared connection. The subscriber then
   * connected only to fetch retained messages.
   */
  #canJoinAfter(id: Mark): boolean {
    return this.#turn === undefined || this.#tail?.placeAfter(id) !== undefined;
  }

  /**
   * Tries to switch a subscriber from its own connection to the one that tabs share, and returns whether it
   * did. Called when a heartbeat confirms that the subscriber has every event up to the id `upTo`. The switch
   * happens only if it skips no event and repeats none.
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
   * Yields the events that browser tabs share, starting at buffer index `from`. Ends if the shared stream
   * fails, or if the subscriber is so slow that its next event has been evicted.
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
   * Reads the stream from a node and broadcasts it to all browser tabs. Runs in the tab that holds the Web
   * Lock. It resumes after the newest buffered event or, if there is no buffer yet, at the cursor of one of
   * this tab's subscribers.
   */
  async #lead(signal: AbortSignal): Promise<void> {
    for (const first of this.#readers) {
      try {
        await this.#leadFrom(this.#tail === undefined ? first.cursor : cursorAt(this.#tail.ends), signal);
        return;
      } catch (refusal) {
        // The shared connection failed permanently. If it never opened, the cause may be the cursor of the
        // subscriber `first`, so fail only that one. Otherwise fail all subscribers in this tab.
        this.#refuse(refusal, this.#tail === undefined ? [first] : [...this.#readers]);
      }
    }
  }

  async #leadFrom(start: Cursor, signal: AbortSignal): Promise<void> {
    // The id of the last event received on this connection. It is not taken from the buffer, because a frozen
    // tab that held the connection before may wake up and broadcast stale events into it.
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
    if (message.kind !== "hello") this.#heardAtMs = performance.now();
    switch (message.kind) {
      case "hello":
        this.#sendTail();
        break;
      case "content":
        // Adopt the connection state that the other tab reports, unless this tab is fully initialized. Having
        // a buffer is not enough: a broadcast event may have created it, and events carry no connection
        // state.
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
      // Report the shared connection's state to the subscribers that use it. Those that have not started
      // reading hear only of a loss. "Open" could be premature, as they may still need their own connection.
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

  #replaceFrozen(): void {
    if (this.#turn === undefined || this.#election.isLeader) return;
    if (performance.now() - this.#heardAtMs < SILENCE_MS_MAX) return;
    this.#heardAtMs = performance.now();
    this.#election.takeOver();
  }

  #end(): void {
    if (this.#over.signal.aborted) return;
    this.#over.abort();
    clearInterval(this.#watch);
    this.#channel.close();
    this.#onEnd();
  }
}

/**
 * Returns whether a node has only just supplied the cursor's event id. Such an id may be newer than any event
 * that the browser tabs have buffered. The subscriber can still use their shared connection, by skipping
 * events up to that id.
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
