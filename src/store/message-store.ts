/**
 * The interface of the message store. Messages are written to it asynchronously, after they are in the Raft
 * log, and are read by cursor. segment-store.ts implements it.
 */

import { JangadaError } from "../base/errors.js";
import type { RetentionRule } from "../state-machine/command.js";
import { bodyBytes, type StoredMessage, type TopicRef } from "../state-machine/effects.js";
import type { DeletedNames } from "./erased-dead-letters.js";
import type { Repairs } from "./repairs.js";
import type { PositionRange, ScanPlan, ScanResult } from "./series/scan.js";
import type { SummaryFile } from "./series/summary-format.js";
import type { WritableFormats } from "./writable-formats.js";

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

export interface SummaryPolicy {
  /**
   * Returns whether messages arrive so fast that only charted topics and imported readings are worth the CPU.
   * It is called repeatedly, because building summaries can take minutes, and the load may rise meanwhile.
   */
  readonly isBusy: () => boolean;
  /** Returns false to stop building summaries. */
  readonly isWanted: () => boolean;
}

/** The stored statistics of numeric fields, from which long time series are computed. */
export interface SummaryIndex {
  /** Lists a topic's summary files in position order. */
  of(topicId: number): readonly SummaryFile[];
  /** Removes obsolete summaries, and builds those that are due. Never rejects. Calls must not overlap. */
  maintain(policy: SummaryPolicy): Promise<void>;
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

/**
 * The two kinds of subscriber for which messages are kept beyond retention. Sessions, which here include
 * shared subscriptions, need only QoS 1 and 2 messages. Consumers need QoS 0 messages too.
 */
export type Holders = "sessions" | "consumers";

/**
 * Tells retention which of a topic's messages subscribers have yet to receive. A result of 100 means that the
 * messages after position 100 must be kept, and Infinity that none must.
 */
export type HoldAbove = (topicId: number, holders: Holders) => number;

/**
 * A table of the bytes that are kept beyond retention only because sessions, shared subscriptions or
 * consumers need them. It has up to two rows for each topic, and a column for each span of positions.
 */
export interface HeldTable {
  /** The topic of each row. */
  readonly topicIds: readonly number[];
  /**
   * The first this many rows have the messages that sessions need, and perhaps consumers too. The other rows
   * have those that only consumers need.
   */
  readonly sessionRows: number;
  /**
   * The stream position at which each column of the table ends, in ascending order. A column covers a range
   * of positions.
   */
  readonly ends: readonly number[];
  /**
   * The bytes of messages that are past their retention but that subscribers still need. This is a table in
   * row-major order.
   */
  readonly bytes: Float64Array;
}

/** The retention limits that apply to a topic, by message age, payload bytes and message count. */
export interface TopicLimits {
  readonly ageMs: number;
  readonly bytes: number;
  /** The number of most recent messages to keep. */
  readonly last?: number | undefined;
  /**
   * Whether the topic is evicted last: unprotected topics under the same byte limit lose their messages
   * first.
   */
  readonly isProtected?: boolean;
  /**
   * The retention rule that covers the topic. The store measures all topics of a rule together, and keeps
   * them within the rule's disk budget if it has one.
   */
  readonly rule?: RetentionRule | undefined;
}

export interface EarlyRemoval {
  readonly topic: string;
  readonly isProtected: boolean;
  readonly rule?: RetentionRule | undefined;
  readonly messages: number;
  readonly bytes: number;
}

/** Statistics on the messages stored under one retention rule, excluding those kept only for sessions. */
export interface RetentionRuleStats {
  topics: number;
  messages: number;
  diskBytes: number;
  oldestMs: number;
  /**
   * Whether topics under this retention rule are losing messages for lack of disk space, before their normal
   * retention ends. Either the rule's own disk limit or the node's is exceeded.
   */
  isCut: boolean;
}

/** The result of a retention dry run: what a round would keep and remove. */
export interface RetentionSurvey {
  /**
   * The statistics of each retention rule, by topic filter. A rule that has had no messages may be missing.
   */
  readonly rules: ReadonlyMap<string, Readonly<RetentionRuleStats>>;
  /** The number of messages and payload bytes that would be removed, by topic id. */
  readonly trims: ReadonlyMap<number, { readonly messages: number; readonly bytes: number }>;
}

export interface RetentionLimits {
  /** Returns the timestamp before which messages are older than `ageMs`. The age may be Infinity. */
  readonly cutoffOf: (ageMs: number) => number;
  /**
   * The disk space that the node's messages may use before old ones are evicted (see retention/eviction.ts).
   * Messages that are already removed do not count, nor do topics whose retention rule has its own disk
   * limit.
   */
  readonly bytesMax: number;
  /** Returns the retention limits of a topic, or `null` if the topic no longer exists. */
  readonly topic: (topicId: number) => TopicLimits | null;
  /**
   * Restricts a dry run of retention (`MessageStore.survey`) to these topics. The dry run may then ignore all
   * other topics and the node's disk limit. When passing several `RetentionLimits` to `survey`, set this
   * field in the first.
   */
  readonly topicIds?: readonly number[] | undefined;
  /**
   * The extra disk space for messages that retention would remove, but that sessions, shared subscriptions or
   * consumers still need. It is in addition to `bytesMax`, and defaults to 0.
   */
  readonly heldBytesMax?: number;
  /**
   * The file formats that the store may write. The store remembers them until retention next runs, because
   * compaction and repairs also record removed messages.
   */
  readonly formats: WritableFormats;
  /**
   * Chooses which unread messages to drop when subscribers' backlogs exceed their disk limit, for example
   * those of the user with the most unread data. By default, the oldest go first. Called after
   * `RetentionPolicy.holds`.
   *
   * `table` groups the unread messages by topic and age. Return an integer for each group: the highest is
   * dropped first, and the older group on a tie. Within a topic, newer groups must not get higher numbers,
   * because a topic can lose only its oldest messages.
   */
  readonly rankHeld?: (table: HeldTable) => Promise<Float64Array>;
}

/** The limits and callbacks for one round of retention. */
export interface RetentionPolicy extends RetentionLimits {
  /**
   * Whether to apply only the per-topic limits, and ignore `bytesMax` and the disk budgets of retention
   * rules.
   */
  readonly isByTopicOnly?: boolean;
  /**
   * Returns the retention rule that covers a topic right now. Retention calls it just before it removes
   * messages, and skips a topic whose rule has changed since the removal was planned.
   */
  readonly ruleNow?: (topicId: number) => RetentionRule | undefined;
  /**
   * Called after old messages were removed, with the number of topics, messages and disk bytes that each
   * retention rule still keeps. Not called if `isByTopicOnly` is set.
   */
  readonly onMeasured?: (rules: RetentionSurvey["rules"]) => void;
  /**
   * Called with the counts of messages that were removed early to free disk space, although their topics' own
   * limits would have kept them. Called at most once per retention run.
   */
  readonly onEarly?: (removals: readonly EarlyRemoval[]) => void;
  /**
   * Asks which of the messages that retention plans to remove are still needed by sessions or consumers.
   * `proposedFloors` maps each topic id to the last position to remove, and retention never goes beyond it.
   * Called at most once per retention run.
   */
  readonly holds?: (proposedFloors: ReadonlyMap<number, number>) => Promise<HoldAbove>;
}

/** The messages that a retention round had to drop although sessions or consumers still needed them. */
export interface RetentionOutcome {
  /**
   * An upper bound on the number of messages that retention removed although a session or consumer still
   * needed them.
   */
  readonly lostMessages: number;
  /**
   * The position of the newest message that retention removed although a session or consumer still needed it,
   * by topic id.
   */
  readonly lost: ReadonlyMap<number, number>;
  /** The ids of the topics in which sessions missed only QoS 0 messages, which is no loss to them. */
  readonly qos0Trimmed?: ReadonlySet<number>;
}

/** The limits and callbacks for one round of rewriting segments, which compacts and compresses them. */
export interface RewritePolicy {
  /**
   * The free disk space for compacting and compressing segment files. All new files together must roughly fit
   * into it. The space of the files that they replace cannot be relied on, because a snapshot's hard links
   * may keep those on disk.
   */
  readonly freeSpaceBytes: number;
  /**
   * The total size of the message files above which disk space counts as scarce. A file is then compacted
   * even if that frees only a small part of it. Usually this is the node's disk limit for messages. Pass 0 to
   * treat space as scarce regardless of the size.
   */
  readonly bytesMax: number;
  /**
   * Saves the messages and the state machine durably (a checkpoint), and then calls `work`. `mark` tells
   * `work` the file and byte offset at which the saved messages end.
   *
   * `work` may replace message files. Until it finishes, nothing may reserve those files for a snapshot
   * (`MessageStore.hold`) or reopen the store.
   */
  readonly atCheckpoint: <T>(work: (mark: StoreMark) => Promise<T>) => Promise<T>;
  readonly formats: WritableFormats;
  /** Returns false to cancel the compression in progress. */
  readonly isWanted?: () => boolean;
  /**
   * Called when a segment cannot be rewritten because it is damaged, once per segment since the store was
   * opened.
   */
  readonly onDamaged?: (error: Error) => void;
  /**
   * Called after QoS 0 messages that consumers still needed were removed from a segment, because the backlogs
   * exceeded their limit. `messages` is an upper bound.
   */
  readonly onConsumerLoss?: (loss: { readonly messages: number; readonly topics: number }) => void;
}

export interface RewriteOutcome {
  readonly freedBytes: number;
  readonly writtenBytes: number;
}

/**
 * A request to erase the messages of deleted topics from disk, in the files that cover the stream positions
 * above `after` and up to `through`. `deleted` names those topics, so that copies of their messages in
 * dead-letter topics can be found and erased too.
 */
export interface Erasure {
  readonly after: number;
  readonly through: number;
  readonly deleted: DeletedNames;
}

export interface ErasureStep {
  /**
   * The stream position up to which deleted topics' messages have been erased from disk. To continue, pass it
   * as `after` in the next call of `erase`.
   */
  readonly erasedThrough: number;
  /**
   * Why erasing deleted topics' messages cannot continue with the next file yet:
   * - "busy": the file cannot be replaced right now, for example because a snapshot is using it.
   * - "damage": the file has to be repaired first.
   * - "room": there is too little free disk space to copy the file.
   */
  readonly obstacle?: "busy" | "damage" | "room";
}

/**
 * The disk usage of the message files, broken down by why the bytes are still kept. The figures date from the
 * last time that the store's periodic cleanup ran.
 */
export interface HeldBytes {
  /**
   * The disk space, in bytes, used by the messages of topics for which no retention is configured. The node's
   * default limits decide how long those messages are kept.
   */
  readonly retention: number;
  /**
   * The disk bytes of the topics whose retention is configured explicitly: on the topic itself, or by a
   * retention rule that has no disk limit of its own.
   */
  readonly topic: number;
  /** The disk space, in bytes, used by the messages of topics whose retention rule has its own disk limit. */
  readonly rule: number;
  /** The bytes that are beyond retention, but still needed by persistent sessions or shared subscriptions. */
  readonly sessions: number;
  /**
   * The disk space still taken by messages that retention or a topic deletion has removed. It is freed when
   * their files are compacted.
   */
  readonly dead: number;
}

export interface MessageStoreStats {
  /** The bytes on disk of compressed segments and their indexes. */
  readonly compressedBytes: number;
  /** The memory used by the indexes and decompressed messages that are cached for history reads. */
  readonly cacheBytes: number;
}

export interface DamageListener {
  onSuspect(): void;
  /**
   * Awaited by a read that has hit a damaged file, before it retries. Resolves when the repair attempt has
   * ended or the wait has timed out, so the file may still be damaged.
   */
  repaired(): Promise<void>;
}

export interface MessageStore {
  /**
   * Opens the store and truncates it to `mark`, the point that the last checkpoint saved. Later messages are
   * replayed from the Raft log. `resolve` looks up a topic by id, and returns `undefined` for a deleted
   * topic, whose messages are skipped.
   *
   * Throws `FatalError` `store_corrupt` if it finds data before that point missing or damaged, unless
   * `tolerateDamage` was called and the damage can be left for repair.
   */
  open(mark: StoreMark, resolve: (topicId: number) => TopicRef | undefined): Promise<void>;

  /**
   * Appends applied messages, whose positions must be contiguous and follow the newest stored message.
   * Returns at once; the messages are written to disk in the background.
   */
  append(messages: readonly StoredMessage[]): void;

  /**
   * Makes all messages appended before the call durable, and resolves with the point in the store at which
   * they end. Rejects with `disk_full` or `disk_failed`.
   */
  sync(): Promise<StoreMark>;

  /** Position of the newest message. */
  readonly lastPosition: number;

  /** The same as `read` when everything asked for is still in memory, else `null`. Never touches the disk. */
  readRecent(query: ReadQuery): ReadPage | null;

  /**
   * Reads one page of messages. To continue, pass the page's `next` as `after` until it reaches `through`.
   */
  read(query: ReadQuery): Promise<ReadPage>;

  /**
   * Extracts readings from a topic's first messages in `ranges`, in a background task. The ranges are sorted
   * and do not overlap.
   *
   * Returns `null` if there are too few messages to justify the task, or if it cannot read them. The caller
   * must then fetch the messages with `read`.
   */
  scan?(topicId: number, ranges: readonly PositionRange[], plan: ScanPlan): Promise<ScanResult | null>;

  /** Absent in a store without files. Each `open` replaces this object. */
  readonly summaries?: SummaryIndex | undefined;

  /**
   * Converts a query such as "the last 10 messages" into the position after which to start reading, at most
   * `query.through`. Reading from there returns exactly the requested messages, plus any expired messages
   * among them.
   */
  startOfHistory(query: HistoryStartQuery): Promise<number>;

  /**
   * Estimates an upper bound on the bytes that `read(query)` would return, without reading anything. The
   * actual page may be larger by one message.
   */
  pageBytes(query: ReadQuery): number;

  stats(topicId: number): TopicStats;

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

  /**
   * Makes the store keep running when files are damaged, and leave them to `repairs`. Call it before `open`.
   *
   * A read that finds damage calls `onSuspect`, waits for `repaired`, and is retried once before it rejects
   * with `not_ready`. A store without files has neither this method nor `repairs`.
   */
  tolerateDamage?(listener: DamageListener): void;

  /** The interface for finding and repairing damaged files. Each `open` replaces this object. */
  readonly repairs?: Repairs | undefined;

  /**
   * Removes the messages that exceed the retention limits in `policy`, so that reads no longer return them. A
   * segment file is deleted once all of its messages are removed.
   */
  retain(policy: RetentionPolicy): Promise<RetentionOutcome>;

  /**
   * Previews what retention would remove under each set of limits, without removing anything. The limits
   * currently in force must come last. Returns an empty array if the preview cannot be completed.
   *
   * The callback `holds` tells which messages sessions still need. Without it, none count as needed.
   */
  survey(
    limits: readonly RetentionLimits[],
    holds?: RetentionPolicy["holds"],
  ): Promise<readonly RetentionSurvey[]>;

  /**
   * Compresses segments, and compacts those that mix removed and live messages. Calls must not overlap. The
   * rewrite ends early if `retain` drops segments meanwhile.
   */
  rewrite(policy: RewritePolicy): Promise<RewriteOutcome>;

  /**
   * Erases deleted topics' messages from disk, by rewriting the next file that contains any. Each call
   * handles one file. It must not run at the same time as `rewrite`. A store without files lacks this method.
   */
  erase?(erasure: Erasure, policy: RewritePolicy): Promise<ErasureStep>;

  /**
   * Hides deleted topics' messages that survive as copies in dead letters. Reads return such a dead letter
   * without its content if the original topic is in `deleted`. The store uses that map until the next call,
   * and sees later changes to it.
   */
  hideLetters(deleted: DeletedNames): void;

  /**
   * Whether the periodic cleanup of the message files should run ahead of schedule. It is true if a topic
   * deletion or an unfinished compaction has left disk space to free, unless a snapshot or backup is using
   * the files.
   */
  readonly wantsRound: boolean;

  /**
   * The disk usage of the message files, broken down by why the bytes are kept, such as for a retention rule
   * or for sessions. Updated by `rewrite`.
   */
  readonly held: HeldBytes;

  /** Notifies the store that a topic was deleted, so that reads no longer return its messages. */
  forget(topicId: number): void;

  /** Returns the total size of the message files on disk. */
  bytes(): number;

  /** Statistics on compression and caches. Absent in a store without files. */
  readonly figures?: MessageStoreStats;

  /**
   * Lists the message files to include in a snapshot. `mark` is the point at which the snapshot's messages
   * end, as returned by `sync`. A file may have grown since then, so only its first `bytes` bytes belong to
   * the snapshot.
   */
  files(mark: StoreMark): readonly { readonly name: string; readonly path: string; readonly bytes: number }[];

  /**
   * Verifies the checksums of a message store file before a snapshot includes it. Only the bytes from offset
   * `from` up to offset `bytes` need checking.
   *
   * Rejects if the file is damaged. The error is `not_ready` if automatic repairs are enabled, and
   * `store_corrupt` otherwise.
   */
  check(file: {
    readonly name: string;
    readonly path: string;
    readonly from: number;
    readonly bytes: number;
  }): Promise<void>;

  /**
   * Defers deleting and rewriting files while a snapshot creates hard links to them. Returns a function that
   * releases the hold. Throws if an earlier write has failed.
   */
  hold(): () => void;

  /**
   * Copies a snapshot's files to a staging directory. They replace all messages when `open` is next called
   * with the snapshot's `StoreMark`. `link` tries to hard-link each file; if it returns false, `read`
   * supplies the bytes.
   */
  replace(
    files: readonly { readonly name: string; readonly bytes: number }[],
    read: (name: string, offset: number, length: number) => Promise<Uint8Array>,
    link?: (name: string, path: string) => Promise<boolean>,
  ): Promise<void>;

  close(): Promise<void>;
}

/**
 * Returns the error for a read of damaged messages. It contains no file path, because any client may receive
 * it.
 */
export function messagesDamaged(cause?: unknown): JangadaError {
  const text =
    "stored messages on this node are damaged and not repaired yet: ask another node, or see jangada damage ls";
  return new JangadaError("not_ready", text, { cause });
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
