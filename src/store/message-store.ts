/**
 * The interfaces for reading and appending messages. Messages are written asynchronously, after they are in
 * the Raft log, and are read by cursor. member-store.ts lists what else a member's store can do.
 */

import { bodyBytes, type StoredMessage, type TopicRef } from "../state-machine/message.ts";

/**
 * The end of the durable data in the message store. Each checkpoint saves one, and after a restart the store
 * is truncated to that point.
 */
export interface StoreMark {
  /** Number of the segment that was written last, from 1; 0 in an empty store. */
  readonly segment: number;
  /** How many bytes of the message file numbered `segment` have been synced to disk. */
  readonly bytes: number;
  /** The position of the last durable message, or 0 if there is none. */
  readonly position: number;
}

/** The topics to read: a short list of ids, or a predicate for a wildcard that matches many topics. */
export type TopicSelection =
  | { readonly ids: readonly number[] }
  | {
      readonly accepts: (topicId: number) => boolean;
      /**
       * The MQTT topic filters from which the function `accepts` was built. A process without its own message
       * store forwards its reads to a cluster member. It cannot send a function, so it sends these filters.
       */
      readonly filters?: readonly string[];
      /** The filters of the topics that `accepts` refuses although they match `filters`. */
      readonly except?: readonly string[];
    };

export interface ReadQuery {
  readonly topics: TopicSelection;
  /** The position after which the read starts. */
  readonly after: number;
  /**
   * The last position to read, inclusive. A value beyond the newest message reads up to the newest message.
   */
  readonly through: number;
  readonly messagesMax: number;
  /**
   * The page ends once its payloads and properties reach this many bytes. The first message is always
   * included.
   */
  readonly bytesMax: number;
  /**
   * Whether the reader is a persistent session that was offline, and so discards QoS 0 messages. The store
   * may omit those messages, and need not report their removal as a gap.
   */
  readonly isBacklog?: boolean;
}

export interface ReadPage {
  /** The messages that were read, in position order. */
  readonly messages: readonly StoredMessage[];
  /**
   * The cursor to pass as `after` to read the next page. No matching message up to this position remains to
   * be read.
   */
  readonly next: number;
  /**
   * The highest position of a message that the reader missed because of retention or disk damage, or 0 if it
   * missed none. The reader must be notified of this gap. The page may still contain older messages of other
   * topics.
   */
  readonly trimmedThrough: number;
  /** The estimated number of QoS 0 messages that were omitted because the query set `isBacklog`. */
  readonly skipped?: number;
}

/**
 * A history query for the newest `last` stored messages that have a position up to `through` and a timestamp
 * of `sinceMs` or later.
 */
export interface HistoryStartQuery {
  readonly topics: TopicSelection;
  readonly through: number;
  /** The number of most recent messages to find. May be Infinity. */
  readonly last: number;
  readonly sinceMs: number;
  /**
   * The current time. Messages that have expired by then do not count towards the `last` messages requested.
   */
  readonly nowMs: number;
  /**
   * Returns whether the caller still wants the result of this history query. Once it returns false, the query
   * stops early and its result must be ignored.
   */
  readonly isWanted?: () => boolean;
}

export interface TopicStats {
  readonly messages: number;
  readonly bytes: number;
  /** The position of the topic's oldest stored message, or 0 if it has none. */
  readonly firstPosition: number;
}

export type SizeFigure = "messages" | "bytes";

/** A search for the topics that store the most. Higher values rank first, and equal ones by name. */
export interface SizeSearch {
  readonly figure: SizeFigure;
  /** Returns false once a topic with this name and value, and so any that ranks lower, is of no interest. */
  readonly isWanted: (name: string, value: number) => boolean;
  readonly visit: (topic: { readonly id: number; readonly name: string }, value: number) => void;
}

/** Reads pages of messages by cursor, which is all that delivery to subscribers needs. */
export interface PageStore {
  /** The same as `read` when everything asked for is still in memory, else `null`. Never touches the disk. */
  readRecent(query: ReadQuery): ReadPage | null;

  /**
   * Reads one page of messages. To continue, pass the page's `next` as `after` until it reaches `through`.
   */
  read(query: ReadQuery): Promise<ReadPage>;

  /**
   * Estimates an upper bound on the bytes that `read(query)` would return, without reading anything. The
   * actual page may be larger by one message.
   */
  pageBytes(query: ReadQuery): number;
}

/** Reads messages, and tells which are stored. An edge offers this without any files. */
export interface ReadableStore extends PageStore {
  /** Position of the newest message. */
  readonly lastPosition: number;

  /**
   * Converts a query such as "the last 10 messages" into the position after which to start reading, at most
   * `query.through`. Reading from there returns exactly the requested messages, plus any expired messages
   * among them.
   */
  startOfHistory(query: HistoryStartQuery): Promise<number>;

  stats(topicId: number): TopicStats;

  /**
   * A marker that becomes a new object whenever a topic loses its last message, other than by `forget`. While it is
   * the same object, a caller knows that no further topic has become empty.
   */
  readonly emptiedVersion?: object | undefined;

  /** Visits the topics with a positive value that the search wants, and a few others. */
  visitLargest?(search: SizeSearch): Promise<void>;

  /**
   * Checks whether a reader whose cursor is at the position `after` (default 0) has missed messages of these
   * topics because retention removed them. Returns the highest missed position, or 0 if there is none.
   *
   * Messages lost to disk damage count too, unless the lost range lies entirely above the position `through`.
   * Set `isBacklog` for a session that was offline. It would not receive QoS 0 messages, so their removal may
   * be ignored.
   */
  trimmedThrough(topics: TopicSelection, after?: number, through?: number, isBacklog?: boolean): number;

  /**
   * Returns a lower bound on the number of the topic's QoS 0 messages above `after`, without reading them.
   * Infinity means that all of those messages have QoS 0.
   */
  qos0Messages?(topicId: number, after: number): number;
}

/** A durable store, to which the replica appends the messages of applied log entries. */
export interface MessageStore extends ReadableStore {
  /**
   * Opens the store and truncates it to `mark`, the point that the last checkpoint saved. Later messages are
   * replayed from the Raft log. `resolve` looks up a topic by id, and returns `undefined` for a deleted
   * topic, whose messages are skipped.
   *
   * Throws `FatalError` `store_corrupt` if it finds data before that point missing or damaged, unless
   * `RepairableStore.tolerateDamage` was called and the damage can be left for repair.
   */
  open(mark: StoreMark, resolve: (topicId: number) => TopicRef | undefined): Promise<void>;

  /**
   * Appends applied messages, whose positions must be contiguous and follow the newest stored message.
   * Returns at once; the messages are written to disk in the background.
   */
  append(messages: readonly StoredMessage[]): void;

  /**
   * The bytes appended but not yet written. If the disk is slow, they stay in memory even beyond the limit on
   * recent messages. Absent in a store without files.
   */
  readonly unwrittenBytes?: number;

  /**
   * Makes all messages appended before the call durable, and resolves with the point in the store at which
   * they end. Rejects with `disk_full` or `disk_failed`.
   */
  sync(): Promise<StoreMark>;

  /** Notifies the store that a checkpoint with `mark` is durable, so that no restart will go back before it. */
  checkpointed?(mark: StoreMark): void;

  /** Notifies the store that a topic was deleted, so that reads no longer return its messages. */
  forget(topicId: number): void;

  close(): Promise<void>;
}

/** Fills a page up to the limits of its query. */
export class PageBuilder {
  readonly #messages: StoredMessage[] = [];
  readonly #query: ReadQuery;
  #bytes = 0;

  constructor(query: ReadQuery) {
    this.#query = query;
  }

  get full(): boolean {
    return this.#messages.length >= this.#query.messagesMax || this.#bytes >= this.#query.bytesMax;
  }

  get messagesLeft(): number {
    return this.#query.messagesMax - this.#messages.length;
  }

  get bytesLeft(): number {
    return this.#query.bytesMax - this.#bytes;
  }

  /** Adds the next message to the page. Returns false if the page is now full. */
  add(message: StoredMessage): boolean {
    this.#messages.push(message);
    this.#bytes += bodyBytes(message);
    return !this.full;
  }

  /**
   * Returns the finished page of messages, with `next` as the cursor for the next page.
   *
   * `gap` is the last position that retention has removed from the queried topics. If the read started before
   * that position, the reader has missed messages, and the page says so in `trimmedThrough`.
   */
  finish(next: number, gap: number): ReadPage {
    return { messages: this.#messages, next, trimmedThrough: gap > this.#query.after ? gap : 0 };
  }
}
