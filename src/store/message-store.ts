/** Port: the stored messages, written behind the log and read by cursor. segment-store.ts implements it. */

import { JangadaError } from "../base/errors.js";
import type { RetentionRule } from "../state-machine/command.js";
import { bodyBytes, type StoredMessage, type TopicRef } from "../state-machine/effects.js";
import type { DeletedNames } from "./erased-letters.js";
import type { Repairs } from "./repairs.js";
import type { ScanPlan, Summed } from "./series/scan.js";

/** A place up to which everything appended is durable; after a restart the store is cut back to the mark it is opened with. */
export interface StoreMark {
  /** Number of the segment that was written last, from 1; 0 in an empty store. */
  readonly segment: number;
  /** Bytes of that segment which are durable. */
  readonly bytes: number;
  /** Position of the last message covered; 0 when there is none. */
  readonly position: number;
}

/** Which topics a read is about: a few by id, or a test on each (used when a wildcard matches many). */
export type TopicSelection =
  | { readonly ids: readonly number[] }
  | {
      readonly accepts: (topicId: number) => boolean;
      /** The filters that `accepts` tests, from which an edge's member makes the same test. */
      readonly filters?: readonly string[];
    };

export interface ReadQuery {
  readonly topics: TopicSelection;
  /** Messages above this position. */
  readonly after: number;
  /** ... and up to this one; beyond the newest message it stands for the newest. */
  readonly through: number;
  readonly messagesMax: number;
  /** Stops once this many bytes of payloads and properties are gathered (at least one message is given). */
  readonly bytesMax: number;
  /**
   * The reader is a persistent session that was offline, and drops QoS 0 messages. The store may leave them
   * out, and need not report their removal as a gap.
   */
  readonly isBacklog?: boolean;
}

export interface ScanQuery extends Pick<ReadQuery, "after" | "through"> {
  readonly topicId: number;
}

export interface ReadPage {
  /** In position order. */
  readonly messages: readonly StoredMessage[];
  /** Every matching message up to here is in this page or was before it: the next page's `after`. */
  readonly next: number;
  /**
   * The highest position above `after` at which a matching message was trimmed or given up; 0 for none. The reader must be told of this
   * gap. Messages that other topics still keep below it are returned as usual.
   */
  readonly trimmedThrough: number;
  /** An estimate of the messages that were left out because of `isBacklog`. */
  readonly skipped?: number;
}

/** Asks for the `last` newest kept messages up to `through` that are from `sinceMs` or later. */
export interface PastQuery {
  readonly topics: TopicSelection;
  readonly through: number;
  /** May be Infinity. */
  readonly last: number;
  readonly sinceMs: number;
  /** Messages that have expired by this time do not count. */
  readonly nowMs: number;
  /** Once this is false, the search may end with any position. */
  readonly isWanted?: () => boolean;
}

export interface TopicStats {
  readonly messages: number;
  readonly bytes: number;
  /** 0 when the topic holds none. */
  readonly firstPosition: number;
}

/**
 * Gives the position above which a session, share or consumer needs a topic's messages of a QoS; Infinity
 * when none does. 1 stands for QoS 2 as well. Whoever needs those of QoS 0 also needs the others.
 */
export type HoldAbove = (topicId: number, qos: 0 | 1) => number;

/** The bytes that stay only for sessions, shares and consumers, by topic and by span of positions. */
export interface HeldTable {
  readonly topicIds: readonly number[];
  /** The last position of each span, rising. */
  readonly ends: readonly number[];
  /** A row of spans for each topic. */
  readonly bytes: Float64Array;
  /** The topics whose held messages are known to have only QoS 0. */
  readonly qos0Topics?: ReadonlySet<number>;
}

/** The age and the payload bytes in force for a topic. */
export interface TopicLimits {
  readonly ageMs: number;
  readonly bytes: number;
  /** Messages. */
  readonly last?: number | undefined;
  /** The other topics under the same limit on bytes lose messages first. */
  readonly isProtected?: boolean;
  /** The store measures the topics of one rule together, and keeps them within its budget if it has one. */
  readonly rule?: RetentionRule | undefined;
}

export interface EarlyRemoval {
  readonly topic: string;
  readonly isProtected: boolean;
  readonly rule?: RetentionRule | undefined;
  readonly messages: number;
  readonly bytes: number;
}

/** What the topics of a rule keep, without the messages that stay only for sessions. */
export interface RuleFigures {
  topics: number;
  messages: number;
  diskBytes: number;
  oldestMs: number;
  /** Its budget or the node's limit removes messages in this round. */
  isCut: boolean;
}

/** What a round would do. */
export interface Survey {
  /** By filter. A rule that has had no messages may be missing. */
  readonly rules: ReadonlyMap<string, Readonly<RuleFigures>>;
  /** By topic id, the messages and payload bytes that would go. */
  readonly trims: ReadonlyMap<number, { readonly messages: number; readonly bytes: number }>;
}

export interface RetentionLimits {
  /** The timestamp before which messages are older than this age, which may be Infinity. */
  readonly cutoffOf: (ageMs: number) => number;
  /** The limit on live bytes on disk outside budgets. See retention/eviction.ts. */
  readonly bytesMax: number;
  /** `null` for a topic that is gone. */
  readonly topic: (topicId: number) => TopicLimits | null;
  /** In the first limits of a survey, allows it to leave out all other topics, and `bytesMax`. */
  readonly topicIds?: readonly number[] | undefined;
  /** The limit on held bytes beyond `bytesMax`. Defaults to 0. */
  readonly heldBytesMax?: number;
  /** As in `RewritePolicy`. Only a packed copy can leave out the QoS 0 messages among held ones. */
  readonly mayPack?: boolean;
  /**
   * Called after `holds` when too much is held. Gives each cell a whole number that does not rise along a row. The highest are
   * dropped first, and of equal ones the oldest. By default all are equal.
   */
  readonly rankHeld?: (table: HeldTable) => Promise<Float64Array>;
}

/** Everything that one round of retention needs. */
export interface RetentionPolicy extends RetentionLimits {
  /** All members know behaviour 5: until the next round, files may get ranges of dropped segments and very sparse groups. */
  readonly isSparseKnown?: boolean;
  /** Leaves out `bytesMax` and the budgets. */
  readonly isByTopicOnly?: boolean;
  /** Asked at the end of a round. A topic whose rule has changed since `topic` was asked loses nothing. */
  readonly ruleNow?: (topicId: number) => RetentionRule | undefined;
  /** Called at the end of a round, unless `isByTopicOnly`. */
  readonly onMeasured?: (rules: Survey["rules"]) => void;
  /** Called at most once a round, with the messages that `bytesMax` or a budget removed within their topics' limits. */
  readonly onEarly?: (removals: readonly EarlyRemoval[]) => void;
  /**
   * Called at most once a round, with the position up to which each topic would be trimmed. Returns the holds on these topics. The
   * round trims nothing that it did not ask about.
   */
  readonly holds?: (wouldGo: ReadonlyMap<number, number>) => Promise<HoldAbove>;
}

/** The held messages that a round of retention had to drop. */
export interface RetentionOutcome {
  /** An upper bound. */
  readonly lostMessages: number;
  /** By topic id, the highest position lost. */
  readonly lost: ReadonlyMap<number, number>;
}

/** Limits for one round of rewriting. */
export interface RewritePolicy {
  /** About the most that the round writes. Replaced files give no room back while a snapshot links them. */
  readonly roomBytes: number;
  /** While the files take more than this, smaller gains are worth a rewrite. */
  readonly bytesMax: number;
  /** Commits a mark from a new `sync`, then runs `work` with it. Neither `hold` nor `open` may be called during `work`. */
  readonly atCheckpoint: <T>(work: (mark: StoreMark) => Promise<T>) => Promise<T>;
  /** All members can read packed segments, which may reach them in a snapshot. */
  readonly mayPack?: boolean;
  /** Once this is false, the packing that is under way is given up. */
  readonly isWanted?: () => boolean;
  /** A damaged segment stays as it is. Called once for each since the store was opened. */
  readonly onDamaged?: (error: Error) => void;
}

export interface RewriteOutcome {
  readonly freedBytes: number;
  readonly writtenBytes: number;
}

/** The files with these positions are to lose the messages of all deleted topics, and the dead letters from those in `deleted`. */
export interface Erasure {
  readonly after: number;
  readonly through: number;
  readonly deleted: DeletedNames;
}

export interface ErasureStep {
  /** The next step's `after`. */
  readonly erasedThrough: number;
  /** Why the next file stays as it is for now. */
  readonly obstacle?: "busy" | "damage" | "room";
}

/** Bytes of message files as of the last round, by the reason they stay. */
export interface HeldBytes {
  /** Within the node's retention. */
  readonly retention: number;
  /** Within the retention of protected topics, which have their own or a rule without a budget. */
  readonly topic: number;
  /** Within the budgets of rules. */
  readonly rule: number;
  /** Past retention, but needed by kept sessions or shares. */
  readonly sessions: number;
  /** Trimmed or deleted, in files that are not rewritten yet. */
  readonly dead: number;
}

export interface StoreFigures {
  /** The part of the bytes on disk that is packed. */
  readonly packedBytes: number;
  /** The memory of indexes and inflated messages that are kept for readers of the past. */
  readonly cacheBytes: number;
}

export interface DamageListener {
  onSuspect(): void;
  /** Resolves when the damage is repaired, or when waiting for that is no longer worthwhile. */
  repaired(): Promise<void>;
}

export interface MessageStore {
  /**
   * Opens the store and truncates it to `mark`; the log replays later messages. `resolve` returns `undefined` for a deleted topic,
   * whose messages are then skipped. Throws `FatalError` `store_corrupt` when data up to the mark is missing or damaged.
   */
  open(mark: StoreMark, resolve: (topicId: number) => TopicRef | undefined): Promise<void>;

  /** Takes applied messages, contiguous positions above everything before. Synchronous; written to disk behind. */
  append(messages: readonly StoredMessage[]): void;

  /** Resolves when everything appended before the call is durable, with its mark. Rejects with `disk_full` or `disk_failed`. */
  sync(): Promise<StoreMark>;

  /** Position of the newest message. */
  readonly lastPosition: number;

  /** The same as `read` when everything asked for is still in memory, else `null`. Never touches the disk. */
  readRecent(query: ReadQuery): ReadPage | null;

  /** Reads by cursor. Pages on with `next` until it reaches `through`. */
  read(query: ReadQuery): Promise<ReadPage>;

  /** Sums up the topic's next pages as a chore. Gives none if they are few or cannot be read that way: the caller then reads one. */
  scan?(query: ScanQuery, plan: ScanPlan): Promise<readonly Summed[]>;

  /** A position, at most `through`, from which a read gives the messages asked for, and apart from them only expired ones. */
  startOfPast(query: PastQuery): Promise<number>;

  /** Estimates, without reading, the most bytes that `read` would return, apart from one message. */
  pageBytes(query: ReadQuery): number;

  stats(topicId: number): TopicStats;

  /**
   * The highest position above `after` (0) that was trimmed out of any of these topics; 0 when none was. Damaged messages that were
   * given up count too, unless they all lie above `through`. See `ReadQuery` for `isBacklog`.
   */
  trimmedThrough(topics: TopicSelection, after?: number, through?: number, isBacklog?: boolean): number;

  /** A lower bound on the topic's QoS 0 messages above a position, without a read. Infinity stands for all. */
  qos0Messages?(topicId: number, after: number): number;

  /**
   * Called before `open`, this makes the store go on despite damage, and leave it to `repairs`. `onSuspect` is called when a read
   * meets damage. The read is tried again after `repaired`, and then rejects with `not_ready`. A store without files has neither.
   */
  tolerateDamage?(listener: DamageListener): void;

  /** Another object after each `open`. */
  readonly repairs?: Repairs | undefined;

  /** Applies the limits: hides the messages past them, and drops the segments that have no others. */
  retain(policy: RetentionPolicy): Promise<RetentionOutcome>;

  /** Tries each of the limits on the same messages, and removes none. Those in force come last. Without `holds`, nothing is held. May give nothing. */
  survey(limits: readonly RetentionLimits[], holds?: RetentionPolicy["holds"]): Promise<readonly Survey[]>;

  /** Packs segments, and frees the room of dead messages among live ones. One at a time; it ends early if `retain` drops segments. */
  rewrite(policy: RewritePolicy): Promise<RewriteOutcome>;

  /** Rewrites the next file that has something to erase, in turn with `rewrite`. A store without files lacks this. */
  erase?(erasure: Erasure, policy: RewritePolicy): Promise<ErasureStep>;

  /** Until the next call, readers get the dead letters from these topics as erased. The caller may change the map. */
  hideLetters(deleted: DeletedNames): void;

  /** A deletion or an unfinished rewrite left room to free, and no hold is in the way. */
  readonly wantsRound: boolean;

  /** As of the last `rewrite`. */
  readonly held: HeldBytes;

  /** The topic was deleted: its messages are not read any more. */
  forget(topicId: number): void;

  /** Bytes on disk. */
  bytes(): number;

  /** A store without files has none. */
  readonly figures?: StoreFigures;

  /** Files that hold everything up to a mark, for a snapshot: each an append-only file and how much of it counts. */
  files(mark: StoreMark): readonly { readonly name: string; readonly path: string; readonly bytes: number }[];

  /** Verifies a range of a file from `files` before it enters a snapshot. Rejects with `store_corrupt`, or as `tolerateDamage` says. */
  check(file: {
    readonly name: string;
    readonly path: string;
    readonly from: number;
    readonly bytes: number;
  }): Promise<void>;

  /** Defers the removal and the rewriting of files while a snapshot links them. Returns the function that ends the hold. Throws once a write has failed. */
  hold(): () => void;

  /**
   * Stages a snapshot's files, which replace all messages at the next `open` with the snapshot's mark. `link` tries a hard link;
   * where it returns false, `read` supplies the bytes.
   */
  replace(
    files: readonly { readonly name: string; readonly bytes: number }[],
    read: (name: string, offset: number, length: number) => Promise<Uint8Array>,
    link?: (name: string, path: string) => Promise<boolean>,
  ): Promise<void>;

  close(): Promise<void>;
}

/** The answer to a reader of damaged messages. It names no path, because any client may get it. */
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

  /** Adds the next message; false once the page is full with it. */
  add(message: StoredMessage): boolean {
    this.#messages.push(message);
    this.#bytes += bodyBytes(message);
    return !this.full;
  }

  /** `gap` is the position through which something was trimmed. */
  finish(next: number, gap: number): ReadPage {
    return { messages: this.#messages, next, trimmedThrough: gap > this.#query.after ? gap : 0 };
  }
}
