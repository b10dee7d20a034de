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
  /** Sent by a tab that has just joined, to request the leader tab's buffered items. */
  | { readonly kind: "hello" }
  /** The leader tab's buffered items and connection state, sent in response to `hello`. */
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
   * The leader tab's heartbeat, sent at least every 15 s. It confirms that there is no item between `after`
   * and `upTo`.
   */
  | { readonly kind: "idle"; readonly after: Mark; readonly upTo: Mark };

/** Reads the stream from a node; with `retained`, matching retained messages come first. */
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

/** How long a subscriber waits for the leader tab's buffered items before opening its own connection. */
const HELLO_MS_MAX = 1_000;
/** How long the leader tab may be silent before it is considered frozen and another tab takes over. */
const SILENCE_MS_MAX = 40_000;
const SILENCE_CHECK_MS = 5_000;

/** The state of one subscriber to the shared stream in this tab. */
interface Reader {
  /**
   * The reader's position in the stream. A `live` cursor is replaced once the reader receives an item or
   * starts reading the shared buffer.
   */
  cursor: Cursor;
  /**
   * Whether the reader still needs its retained messages. They are not shared, so each reader fetches them
   * over its own connection.
   */
  retained: boolean;
  reads: "nothing yet" | "tail" | "node";
  /** The non-retryable error to throw to this reader, if the stream has failed. */
  refusal?: unknown;
  readonly onConnection: (state: ConnectionState) => void;
  /**
   * Called with the cursor at which a `live` reader starts, so that the caller can resume on another stream
   * even before the first message.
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
  /** This tab's participation in the leader election. It is set once the tab has requested the lock. */
  #turn: Promise<void> | undefined;

  /**
   * `name` identifies the stream across tabs. `onEnd` is called when the last reader has left or the stream
   * has ended. After that, the stream accepts no new readers.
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
   * Yields the stream's items from `cursor` on. Uses the shared buffer where possible, and a dedicated
   * connection otherwise.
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
   * Joins the leader election and waits until the shared buffer exists. If another tab is the leader, waits
   * at most `HELLO_MS_MAX`.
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
   * Returns the index of the reader's next item in the shared buffer, or `undefined` if the reader must first
   * catch up from a node.
   */
  #placeOf(reader: Reader): number | undefined {
    if (this.#tail === undefined || reader.retained) return undefined;
    if (reader.cursor === "live") {
      if (!this.#tail.isPresent) return undefined;
      // Replace `live` with a concrete cursor, so that the reader can resume without loss if it later falls
      // behind the buffer.
      reader.cursor = cursorAt(this.#tail.ends);
      reader.onStart?.(reader.cursor);
    }
    const mark = markOf(reader.cursor);
    return this.#tail.placeAfter(mark) ?? (isFresh(reader.cursor) ? this.#tail.placeBefore(mark) : undefined);
  }

  /** Yields items from a dedicated connection until the reader can switch to the shared buffer. */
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
   * Returns whether a reader that has read up to `id` can close its dedicated connection, because the shared
   * buffer contains `id`. Also true if this tab has not requested the lock yet: the reader has received its
   * retained messages, and requests the lock next.
   */
  #canJoinAfter(id: Mark): boolean {
    return this.#turn === undefined || this.#tail?.placeAfter(id) !== undefined;
  }

  /**
   * Tries to move an idle reader from its dedicated connection to the shared buffer, and returns whether it
   * succeeded. The stream has no items between the reader's cursor and `upTo`, so the reader may join
   * anywhere in that range.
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

  /** Yields items from the shared buffer until the reader falls behind it or the stream fails. */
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
   * Reads from a node on behalf of all tabs, while this tab is the leader. Starts at the end of the shared
   * buffer, or at a local reader's cursor if there is no buffer yet.
   */
  async #lead(signal: AbortSignal): Promise<void> {
    for (const first of this.#readers) {
      try {
        await this.#leadFrom(this.#tail === undefined ? first.cursor : cursorAt(this.#tail.ends), signal);
        return;
      } catch (refusal) {
        // If there is no buffer yet, the request used only this reader's cursor, so fail only this reader.
        this.#refuse(refusal, this.#tail === undefined ? [first] : [...this.#readers]);
      }
    }
  }

  async #leadFrom(start: Cursor, signal: AbortSignal): Promise<void> {
    // Track the position separately from the buffer, because a former leader tab that was frozen may still
    // broadcast stale items.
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

  /** Sends to all tabs, including this one. */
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
        // Also apply the connection state if the buffer exists but the state is unknown. An `item` message,
        // which carries no state, may have arrived first and created the buffer.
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
      // Report "open" only to readers of the shared buffer, because the others may still need to open their
      // own connection.
      if (reads === "tail" || (reads === "nothing yet" && state.state === "lost")) onConnection(state);
    }
  }

  /**
   * Broadcasts the buffered items if this tab is the leader, so that new tabs can initialize their buffers.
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
 * Returns whether the cursor was just obtained from a node. A reader with a fresh cursor needs no dedicated
 * connection: it may join the shared buffer even if the buffer's last item is older than the cursor.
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
