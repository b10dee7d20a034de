/** The interface through which operators query a member about retention. */

import type { Removals } from "../../base/texts/removals.ts";
import type { Retention, RetentionChange, RetentionRule } from "../../state-machine/command.ts";
import type { Session } from "../../state-machine/sessions/session-view.ts";
import type { RULE_STATES } from "../overview/base/report.ts";

/** The effective retention settings for a topic name. The topic does not have to exist. */
export interface TopicRetention {
  /** The maximum message age, or Infinity to keep messages forever. */
  readonly ageMs: number;
  readonly ageFrom: "topic" | "rule" | "node";
  /** The limit on total payload bytes that is set on the topic itself, if any. */
  readonly bytes: number | undefined;
  /**
   * How many of the topic's newest messages to keep, according to the retention rule that matches the topic.
   * It is `undefined` if the topic has its own retention settings, which override the rule.
   */
  readonly last: number | undefined;
  /**
   * The most specific retention rule that matches the topic. If the rule has a size limit, the topic's
   * messages count against that instead of the node-wide limit `nodeBytes`.
   */
  readonly rule: RetentionRule | undefined;
  /**
   * The retention rules that match the topic but have no effect, because `rule` is more specific. They are
   * ordered from most to least specific.
   */
  readonly overridden: readonly RetentionRule[];
  /** The size limit that applies to the topic on this member, unless its rule has a budget. */
  readonly nodeBytes: number;
  readonly isRefusing: boolean;
}

/** A retention rule, with statistics on the messages that it covers on this member. */
export interface RuleView {
  readonly rule: RetentionRule;
  readonly state: (typeof RULE_STATES)[number];
  /** The number of non-empty topics that this retention rule applies to. */
  readonly topics: number;
  readonly messages: number;
  /** The disk space used by the messages that this retention rule applies to. */
  readonly usedBytes: number;
  /** The age of the oldest stored message that this retention rule applies to, or `null` if there is none. */
  readonly reachMs: number | null;
  /**
   * An estimate of how old the oldest message will be when the retention rule's size limit is reached, at the
   * publish rate so far. It is `null` if the rule has no size limit or no messages.
   */
  readonly budgetReachMs: number | null;
}

/** How much history a member has. All fields after the first describe the topics without a rule. */
export interface HistoryView {
  /** The size of all message files. */
  readonly storedBytes: number;
  readonly usedBytes: number;
  /** The size at which new messages begin to replace the oldest. */
  readonly limitBytes: number;
  /** Whether `limitBytes` is below the default size limit, because the disk has too little free space. */
  readonly isShortOfSpace: boolean;
  /** The age of the oldest message, or `null` if there is none. */
  readonly reachMs: number | null;
  /** The disk space that new messages take in a day, or `null` just after startup. */
  readonly bytesPerDay: number | null;
  /** The time until the limit is reached at that rate, or `null` if it never is. */
  readonly fullInMs: number | null;
  /** How far back a full history reaches at that rate, or `null` if it never becomes full. */
  readonly limitReachMs: number | null;
}

/** The predicted effect on this member of setting or removing a retention rule. */
export interface RetentionPreview {
  /** The existing retention rule that the previewed change would replace or remove, if any. */
  readonly previous: RetentionRule | undefined;
  /**
   * The number of existing topics that the new retention rule would apply to. If a rule is being removed, it
   * is the number that the rule applies to now.
   */
  readonly topics: number;
  /** The number of messages currently stored in the affected topics. */
  readonly messages: number;
  /**
   * The additional data that retention would remove because of the previewed rule change, across all topics.
   * `bytes` is the payload size. Messages that a session or consumer has yet to receive are not removed at
   * once.
   */
  readonly removes: Removals;
  /** Warnings about the change, as complete sentences that each include a remedy. */
  readonly warnings: readonly string[];
}

/**
 * The messages that a member keeps for a 24-hour grace period after a settings change or a clock jump made
 * them due for removal.
 */
export interface PostponedRemoval {
  readonly messages: number;
  /** The total payload size of the messages whose removal is postponed. */
  readonly bytes: number;
  /** The time until the postponed messages are removed. It counts down only while the node is running. */
  readonly leftMs: number;
  readonly cause: string;
}

export interface PostponedRemovals {
  readonly members: readonly (PostponedRemoval & { readonly node: string })[];
  /** The members that did not respond because they are down or busy. */
  readonly unanswered: readonly string[];
}

/** A proposed change that may shorten backlogs. */
export interface BacklogRelease {
  /** Returns whether the change removes a session. */
  readonly endsSession?: (session: Session) => boolean;
  readonly consumer?: {
    readonly name: string;
    /** The consumer's filters after the change, or `null` if it is removed. */
    readonly filters: readonly string[] | null;
    /** The position after which it continues, if the change moves it. */
    readonly seek?: number | undefined;
  };
  /** A shared subscription that is moved to continue after the position `seek`, or else removed. */
  readonly group?: { readonly number: number; readonly seek: number | undefined };
}

export interface RetentionControl {
  /**
   * This member's limits for topics without a rule. `ageMs` may be Infinity. `isAutomatic` says that `bytes`
   * is derived from the disk, and that topics with a rule do not count against it.
   */
  readonly defaults: { readonly ageMs: number; readonly bytes: number; readonly isAutomatic: boolean };
  history(): Promise<HistoryView>;
  of(topic: string): TopicRetention;
  /**
   * Rejects with `retention_full` if users other than administrators may import no more readings into
   * `topic`. See import-quota.ts.
   */
  assertImportQuota(topic: string): Promise<void>;
  /** Returns all retention rules with their statistics, sorted by filter. */
  rules(): Promise<readonly RuleView[]>;
  /**
   * Performs a dry run of a rule change. Rejects with the `JangadaError` that the real command would fail
   * with.
   */
  preview(change: RetentionChange): Promise<RetentionPreview>;
  /** Returns what would be removed from `topic` if its own retention were set to `own`. */
  previewOwn(topic: string, own: Retention): Promise<Removals>;
  /** Returns the messages that are past their retention, and that no backlog would keep after `release`. */
  previewRelease(release: BacklogRelease): Promise<Removals>;
  /**
   * Lists the members that are postponing a large removal of messages, after their retention settings were
   * lowered or the clock jumped. If `goAhead` is true, they remove those messages now.
   */
  postponed(goAhead: boolean): Promise<PostponedRemovals>;
}
