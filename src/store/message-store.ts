/**
 * The interface of the message store. Messages are written to it asynchronously, after they are in the Raft
 * log, and are read by cursor. segment-store.ts implements it.
 */

import { JangadaError } from "../base/errors.js";
import type { RetentionRule } from "../state-machine/command.js";
import { bodyBytes, type StoredMessage, type TopicRef } from "../state-machine/effects.js";
import type { DeletedNames } from "./erased-dead-letters.js";
import type { Repairs } from "./repairs.js";
import type { AggregatedPage, ScanPlan } from "./series/scan.js";

/**
 * A point in the message store up to which all appended messages are durable. After a restart, the store is
 * truncated to the mark that it is opened with.
 */
export interface StoreMark {
  /** Number of the segment that was written last, from 1; 0 in an empty store. */
  readonly segment: number;
  /** The number of durable bytes in the last segment. */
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
       * The topic filters that `accepts` tests. An edge sends them to its member, which builds the same
       * predicate.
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

export interface ScanQuery extends Pick<ReadQuery, "after" | "through"> {
  readonly topicId: number;
}

export interface ReadPage {
  /** The messages that were read, in position order. */
  readonly messages: readonly StoredMessage[];
  /**
   * The `after` of the next page. Every matching message up to this position is in this page or precedes it.
   */
  readonly next: number;
  /**
   * The highest position above `after` at which a matching message was trimmed or lost to damage, or 0 if
   * there is none. The reader must be notified of this gap. Older messages that other topics still store are
   * returned as usual.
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
  /** Messages that have expired by this time do not count. */
  readonly nowMs: number;
  /** Returns false to cancel the search, whose result is then arbitrary. */
  readonly isWanted?: () => boolean;
}

export interface TopicStats {
  readonly messages: number;
  readonly bytes: number;
  /** The position of the topic's oldest stored message, or 0 if it has none. */
  readonly firstPosition: number;
}

/**
 * Returns the position above which a session, shared subscription or consumer still needs a topic's messages
 * of the given QoS, or Infinity if none does. A `qos` of 1 also covers QoS 2. A reader that needs the QoS 0
 * messages needs the others too.
 */
export type HoldAbove = (topicId: number, qos: 0 | 1) => number;

/**
 * A table of the bytes that are kept beyond retention only because sessions, shared subscriptions or
 * consumers need them. It has a row for each topic and a column for each span of positions.
 */
export interface HeldTable {
  readonly topicIds: readonly number[];
  /** The last position of each span (table column), in ascending order. */
  readonly ends: readonly number[];
  /** The byte counts in row-major order, with one row per topic and one column per span of positions. */
  readonly bytes: Float64Array;
  /** The ids of the topics in which all messages kept beyond retention are known to have QoS 0. */
  readonly qos0Topics?: ReadonlySet<number>;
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
   * Whether the rule's disk budget or the node's byte limit evicts messages of this rule in this retention
   * round.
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
   * The node's limit on the disk bytes of live messages, excluding topics whose retention rule has its own
   * budget. See retention/eviction.ts.
   */
  readonly bytesMax: number;
  /** Returns the retention limits of a topic, or `null` if the topic no longer exists. */
  readonly topic: (topicId: number) => TopicLimits | null;
  /**
   * The topics that a retention dry run is about. If this is set in the first limits passed to `survey`, the
   * dry run may ignore all other topics and `bytesMax`.
   */
  readonly topicIds?: readonly number[] | undefined;
  /**
   * The number of bytes beyond `bytesMax` that may be kept for sessions, shared subscriptions and consumers.
   * Defaults to 0.
   */
  readonly heldBytesMax?: number;
  /**
   * Whether segments may be compressed, as in `RewritePolicy`. Only a rewrite that compresses can remove QoS
   * 0 messages from among the messages that sessions still need.
   */
  readonly mayCompress?: boolean;
  /**
   * Ranks the messages kept for sessions and consumers when they exceed their byte limit. Called after
   * `holds`.
   *
   * Returns an integer rank for each cell of the table; ranks must not increase along a row. The highest rank
   * is dropped first, and the oldest cell among equal ranks. By default all ranks are equal.
   */
  readonly rankHeld?: (table: HeldTable) => Promise<Float64Array>;
}

/** The limits and callbacks for one round of retention. */
export interface RetentionPolicy extends RetentionLimits {
  /**
   * Whether all members support cluster version 5. If so, files written until the next round may use its
   * formats: ranges of dropped segments, and very sparse message groups.
   */
  readonly isSparseKnown?: boolean;
  /**
   * Whether to apply only the per-topic limits, and ignore `bytesMax` and the disk budgets of retention
   * rules.
   */
  readonly isByTopicOnly?: boolean;
  /**
   * Returns a topic's current retention rule. Called at the end of a round, so that a topic whose rule
   * changed during the round is not trimmed.
   */
  readonly ruleNow?: (topicId: number) => RetentionRule | undefined;
  /**
   * Receives the statistics of each retention rule at the end of a round. Not called if `isByTopicOnly` is
   * set.
   */
  readonly onMeasured?: (rules: RetentionSurvey["rules"]) => void;
  /**
   * Receives the counts of messages that `bytesMax` or a rule's disk budget evicted although they were within
   * their topics' own limits. Called at most once per round.
   */
  readonly onEarly?: (removals: readonly EarlyRemoval[]) => void;
  /**
   * Finds out which of the messages about to be trimmed are still needed by sessions or consumers. Called at
   * most once per round, with the position up to which each topic id would be trimmed. The round never trims
   * beyond those positions.
   */
  readonly holds?: (proposedFloors: ReadonlyMap<number, number>) => Promise<HoldAbove>;
}

/** The messages that a retention round had to drop although sessions or consumers still needed them. */
export interface RetentionOutcome {
  /** An upper bound on the number of messages that were dropped while still needed. */
  readonly lostMessages: number;
  /** The highest position that was dropped while still needed, by topic id. */
  readonly lost: ReadonlyMap<number, number>;
}

/** The limits and callbacks for one round of rewriting segments, which compacts and compresses them. */
export interface RewritePolicy {
  /**
   * The free disk space that the round may use, as an approximate limit on the bytes written. Replaced files
   * free no space while a snapshot has hard links to them.
   */
  readonly freeSpaceBytes: number;
  /**
   * While the files exceed this size, a segment is rewritten even if that frees less space than is normally
   * required. It is usually the node's byte limit, or 0 to free space urgently.
   */
  readonly bytesMax: number;
  /**
   * Takes a checkpoint that commits the mark of a new `sync`, then runs `work` with that mark. Neither `hold`
   * nor `open` may be called during `work`.
   */
  readonly atCheckpoint: <T>(work: (mark: StoreMark) => Promise<T>) => Promise<T>;
  /**
   * Whether segments may be compressed. All members must support the format, because a snapshot may send them
   * these files.
   */
  readonly mayCompress?: boolean;
  /** Returns false to cancel the compression in progress. */
  readonly isWanted?: () => boolean;
  /**
   * Called when a segment cannot be rewritten because it is damaged, once per segment since the store was
   * opened.
   */
  readonly onDamaged?: (error: Error) => void;
}

export interface RewriteOutcome {
  readonly freedBytes: number;
  readonly writtenBytes: number;
}

/**
 * A request to erase data from the files that cover a range of positions: the messages of all deleted topics,
 * and the content of dead letters that came from the topics in `deleted`.
 */
export interface Erasure {
  readonly after: number;
  readonly through: number;
  readonly deleted: DeletedNames;
}

export interface ErasureStep {
  /** The position up to which the erasure is complete. Pass it as `after` in the next step. */
  readonly erasedThrough: number;
  /** The reason why the next file cannot be rewritten yet. "room" means too little free disk space. */
  readonly obstacle?: "busy" | "damage" | "room";
}

/**
 * The bytes of the message files as of the last round, broken down by the reason why they are still on disk.
 */
export interface HeldBytes {
  /** The bytes kept by the node's default retention. */
  readonly retention: number;
  /**
   * The bytes kept by protected topics, which have their own retention settings or a rule without a disk
   * budget.
   */
  readonly topic: number;
  /** The bytes kept within the disk budgets of retention rules. */
  readonly rule: number;
  /** The bytes that are beyond retention, but still needed by persistent sessions or shared subscriptions. */
  readonly sessions: number;
  /** The bytes of trimmed or deleted messages in files that have not been rewritten yet. */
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
  /** Resolves when the damage is repaired, or when waiting for that is no longer worthwhile. */
  repaired(): Promise<void>;
}

export interface MessageStore {
  /**
   * Opens the store and truncates it to `mark`; the log replays later messages. `resolve` returns `undefined`
   * for a deleted topic, whose messages are then skipped. Throws `FatalError` `store_corrupt` when data up to
   * the mark is missing or damaged.
   */
  open(mark: StoreMark, resolve: (topicId: number) => TopicRef | undefined): Promise<void>;

  /**
   * Appends applied messages, whose positions must be contiguous and follow the newest stored message.
   * Returns at once; the messages are written to disk in the background.
   */
  append(messages: readonly StoredMessage[]): void;

  /**
   * Resolves when everything appended before the call is durable, with its mark. Rejects with `disk_full` or
   * `disk_failed`.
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
   * Aggregates the topic's next pages for a time series, in a maintenance task. Returns an empty array if
   * there is little data or it cannot be scanned. The caller then reads a page with `read`.
   */
  scan?(query: ScanQuery, plan: ScanPlan): Promise<readonly AggregatedPage[]>;

  /**
   * Returns the position at which the requested history starts, at most `through`. Reading from there returns
   * exactly the requested messages, plus any expired messages among them.
   */
  startOfHistory(query: HistoryStartQuery): Promise<number>;

  /** Estimates, without reading, the most bytes that `read` would return, apart from one message. */
  pageBytes(query: ReadQuery): number;

  stats(topicId: number): TopicStats;

  /**
   * Returns the highest position above `after` (default 0) that was trimmed from any of these topics, or 0 if
   * there is none. A range of messages lost to damage counts too, unless it lies entirely above `through`.
   * See `ReadQuery` for `isBacklog`.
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
   * Runs one retention round: hides the messages beyond the limits, and deletes the segments that contain
   * nothing else.
   */
  retain(policy: RetentionPolicy): Promise<RetentionOutcome>;

  /**
   * Does a retention dry run for each set of limits on the same messages, and removes nothing. The limits
   * currently in force must come last. Without `holds`, no message counts as needed by a session. Returns an
   * empty array if the dry run cannot be completed.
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
   * Rewrites the next file that contains data to erase. Must not overlap with `rewrite`. A store without
   * files lacks this method.
   */
  erase?(erasure: Erasure, policy: RewritePolicy): Promise<ErasureStep>;

  /**
   * Makes reads return the dead letters from these deleted topics without their content, until the next call.
   * The caller may keep modifying the map.
   */
  hideLetters(deleted: DeletedNames): void;

  /**
   * Whether the next retention round should run early: a topic deletion or an unfinished rewrite left disk
   * space to free, and no snapshot or backup is using the files.
   */
  readonly wantsRound: boolean;

  /** The disk usage by the reason why the bytes are kept, as of the last `rewrite`. */
  readonly held: HeldBytes;

  /** Notifies the store that a topic was deleted, so that reads no longer return its messages. */
  forget(topicId: number): void;

  /** Returns the total size of the message files on disk. */
  bytes(): number;

  /** Statistics on compression and caches. Absent in a store without files. */
  readonly figures?: MessageStoreStats;

  /**
   * Lists the files that a snapshot needs for all messages up to `mark`. The files are append-only, and
   * `bytes` is the length of the part that belongs to the snapshot.
   */
  files(mark: StoreMark): readonly { readonly name: string; readonly path: string; readonly bytes: number }[];

  /**
   * Verifies a range of a file from `files` before it enters a snapshot. Rejects with `store_corrupt`, or as
   * `tolerateDamage` says.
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
   * Stages a snapshot's files, which replace all messages at the next `open` with the snapshot's mark. `link`
   * tries a hard link; where it returns false, `read` supplies the bytes.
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
   * Returns the finished page. `gap` is the highest trimmed position, which is reported only if it is above
   * the query's `after`.
   */
  finish(next: number, gap: number): ReadPage {
    return { messages: this.#messages, next, trimmedThrough: gap > this.#query.after ? gap : 0 };
  }
}
