/** The message store's interface for retention, which removes old messages and frees their disk space. */

import type { RetentionRule } from "../state-machine/command.ts";
import type { PositionRange } from "../state-machine/dead-letters/dead-letters.ts";
import type { StoreMark } from "./message-store.ts";

/**
 * The kinds of subscriber for which messages are kept beyond retention. Sessions, which here include
 * shared subscriptions, need only QoS 1 and 2 messages. Consumers need QoS 0 messages too.
 * "lossless" selects those consumers whose messages are kept even beyond the limit on backlogs.
 */
export type Holders = "sessions" | "consumers" | "lossless";

/**
 * Tells retention which of a topic's messages subscribers have yet to receive. A result of 100 means that the
 * messages after position 100 must be kept, and Infinity that none must.
 */
export type HoldAbove = (topicId: number, holders: Holders) => number;

/**
 * What the consumers whose backlog is full keep of a topic: the jobs that they had when it became full, which lie in
 * this range. Later messages last only as long as their retention, unless somebody else needs them.
 */
export interface FullBacklog extends PositionRange {
  /** What `HoldAbove` would return for "consumers" and for "lossless" without those consumers. */
  readonly consumersAbove: number;
  readonly losslessAbove: number;
}

/** Messages of a topic that retention has removed, and that came after the jobs that a full backlog keeps. */
export interface LaterJobs extends PositionRange {
  readonly topicId: number;
  readonly messages: number;
}

/** The messages of a topic that go whatever its limits and backlogs are. Each list is sorted. */
export interface GoneMessages {
  /** Those that no session, shared subscription or consumer has yet to receive. */
  readonly unneeded: readonly PositionRange[];
  /** Those whose removal may be a loss for a backlog. */
  readonly overdue: readonly PositionRange[];
}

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

/** The disk bytes of each kind of topic. See `TIERS`. */
export interface UsedBytes {
  readonly ordinary: number;
  readonly protected: number;
  readonly budgeted: number;
}

/** The disk space that each kind of message outside budgets may use. */
export interface Capacities {
  /** For the topics that have a rule or their own retention. */
  readonly protected: number;
  /** For all other topics. */
  readonly ordinary: number;
  /** For messages that only sessions and consumers still need. They may also use what `ordinary` leaves. */
  readonly held: number;
}

/** How much disk space the topics use, and the age and growth of those without a rule or own retention. */
export interface HistoryStats {
  /** The disk bytes of the messages, without those that are kept only for sessions and consumers. */
  readonly used: UsedBytes;
  /** The estimated disk bytes that the messages in the given range take once they are compressed. */
  readonly addedBytes: number;
  /** The timestamp of the oldest message, or Infinity if there is none. */
  readonly oldestMs: number;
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
  /** Gives each kind of message its own limit, instead of `bytesMax` and `heldBytesMax`. */
  readonly capacities?: ((used: UsedBytes) => Capacities) | undefined;
  /** Returns the retention limits of a topic, or `null` if the topic no longer exists. */
  readonly topic: (topicId: number) => TopicLimits | null;
  /**
   * Restricts a dry run of retention (`RetentionStore.survey`) to these topics. The dry run may then ignore all
   * other topics and the node's disk limit. When passing several `RetentionLimits` to `survey`, set this
   * field in the first.
   */
  readonly topicIds?: readonly number[] | undefined;
  /** Identifies the retention rules on which `topic` is based. It must be another object whenever they differ. */
  readonly ruleSet?: object;
  /**
   * Describes the ordinary topics, which have neither a rule nor own retention. A round then skips those without an
   * old message, if it knows them from an earlier round with the same `ruleSet` and `ownVersion`.
   */
  readonly ordinary?: {
    /** The age limit that `topic` returns for them. They must have no other limit. */
    readonly ageMs: number;
    /** Returns an object that is replaced whenever the own retention of an existing topic changes. */
    readonly ownVersion: () => object;
  };
  /**
   * Says that a dry run needs only the statistics of the rules. It then skips the topics without a rule or own
   * retention, if it knows them from an earlier run with the same `ruleSet`.
   */
  readonly isForRules?: boolean;
  /**
   * Makes a dry run count every message that exceeds a limit. Retention itself may keep such a message until
   * the rest of its block exceeds the limit too.
   */
  readonly isExact?: boolean;
  /**
   * The extra disk space for messages that retention would remove, but that sessions, shared subscriptions or
   * consumers still need. It is in addition to `bytesMax`, and defaults to 0.
   */
  readonly heldBytesMax?: number;
  /** See `RewritePolicy.mayCompress`. QoS 0 messages are removed from between others only by compression. */
  readonly mayCompress?: boolean;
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
  /** Narrows the result of `holds` for a topic that a consumer with a full backlog reads. Called after `holds`. */
  readonly fullBacklog?: (topicId: number) => FullBacklog | undefined;
  /** Called with what full backlogs have lost, by this round or by the rewrite that follows it. */
  readonly onLaterJobs?: (lost: readonly LaterJobs[]) => void;
  /**
   * The messages to remove in any case, by topic id. Those at the start of a topic go at once, and the others when the
   * next rewrite copies their segment.
   */
  readonly gone?: ReadonlyMap<number, GoneMessages>;
  /**
   * The id of a topic that keeps only what `holds` says. Its messages then count towards the limit on backlogs, and
   * take no space from other topics.
   */
  readonly backlogTopicId?: number | undefined;
  /** A topic's oldest messages are past their retention if they expired before this time. */
  readonly expiredBeforeMs?: number;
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
  /**
   * The messages that exceed the limit on backlogs, but were kept because a lossless consumer needs them. It
   * maps a topic id to the last such position.
   */
  readonly excess?: ReadonlyMap<number, number>;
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
   * (`SnapshotFiles.hold`) or reopen the store.
   */
  readonly atCheckpoint: <T>(work: (mark: StoreMark) => Promise<T>) => Promise<T>;
  /** Tests set this to false if their payloads would compress to almost nothing. It defaults to true. */
  readonly mayCompress?: boolean;
  /** Returns false to cancel the compression in progress. */
  readonly isWanted?: () => boolean;
  /**
   * Called when a segment cannot be rewritten because it is damaged, once per segment since the store was
   * opened.
   */
  readonly onDamaged?: (error: Error) => void;
  /**
   * Called after messages that backlogs still needed were removed from a segment, because the backlogs exceeded
   * their limit. `messages` is an upper bound.
   */
  readonly onBacklogLoss?: (loss: { readonly messages: number; readonly topics: number }) => void;
}

export interface RewriteOutcome {
  readonly freedBytes: number;
  readonly writtenBytes: number;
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

export interface RetentionStore {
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

  /** Measures the history. `addedBytes` counts the messages with positions above `after` and up to `through`. */
  history(after: number, through: number): Promise<HistoryStats>;

  /** Estimates the disk space of all messages that sessions and consumers need, within retention or beyond. */
  backlogBytes(holdAbove: HoldAbove): Promise<number>;

  /**
   * Compresses segments, and compacts those that mix removed and live messages. Calls must not overlap. The
   * rewrite ends early if `retain` drops segments meanwhile.
   */
  rewrite(policy: RewritePolicy): Promise<RewriteOutcome>;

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

  /** Returns the total size of the message files on disk. */
  bytes(): number;
}
