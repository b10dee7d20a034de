/** Defines the commands for delayed publishes and schedules. */
import type { PublishCommand } from "../topics/commands.js";

/**
 * Publishes messages at a later time. It replaces any pending delayed publish with the same topic and key.
 * Added in cluster version 6.
 */
export interface DelayCommand extends Omit<PublishCommand, "kind"> {
  readonly kind: "delay";
  readonly key: string;
  /**
   * How long to wait before publishing, counted on the cluster's replicated clock from when the command is
   * applied. If it is 0, the messages are published at the wall-clock time `atMs` instead, or at once if that
   * is 0 too. See `DELAY_CORRECTION_MS_MAX` for the case that both are set.
   */
  readonly delayMs: number;
  readonly atMs: number;
  /**
   * The message expiry interval, counted from when the messages are published, or `null` for no expiry. It
   * overrides their `expiresAtMs`.
   */
  readonly expirySeconds: number | null;
  /**
   * The publisher's MQTT client id, for grants that contain `%c`, or "" over HTTP. Permissions are checked
   * again with this id when the publish is due.
   */
  readonly clientId: string;
  /**
   * The schedule on which the publish repeats. `delayMs` and `atMs` then give the first occurrence. Added in
   * cluster version 7.
   */
  readonly schedule?: Schedule;
}

export interface CronRule {
  readonly cron: string;
  readonly zone: string;
}

export type Schedule = ({ readonly everyMs: number } | CronRule) & {
  /**
   * The initial delay or start time that the publisher requested for a repeating publish. If the same
   * schedule is registered again with the same value, it keeps its next due time instead of starting over.
   */
  readonly startMs: number;
};

export interface Occurrence {
  /**
   * The schedule's id. Together with `dueMs` it identifies the occurrence, which is ignored if it was already
   * published or the schedule was cancelled or rescheduled.
   */
  readonly number: number;
  readonly dueMs: number;
  /**
   * The time of a cron schedule's next occurrence, computed with the leader's time zone data, or 0 for a
   * fixed interval.
   */
  readonly nextMs: number;
  /**
   * The time of the most recent run that a cron schedule has missed, if it missed more than the one at
   * `dueMs`. It is encoded only if `RecurCommand.delaysThroughMs` is set.
   */
  readonly lastMs?: number;
}

/**
 * Publishes the due occurrences of schedules, and advances each schedule to its next time. Added in cluster
 * version 7.
 */
export interface RecurCommand {
  readonly kind: "recur";
  /**
   * The runs of repeating schedules that are due and are to be published. The list may be empty only if the
   * command publishes overdue one-time messages instead (`delaysThroughMs`).
   */
  readonly occurrences: readonly Occurrence[];
  /**
   * If set, the command also publishes the one-time delayed messages that were due by this time. After an
   * outage, those wait for this command so that they stay in order with the overdue runs of repeating
   * schedules; see `holdsDelays`. Added in cluster version 8.
   */
  readonly delaysThroughMs?: number;
}

/**
 * The most by which a node may lengthen the delay of a delayed publish, so that the message is not early by
 * the node's wall clock. The limit keeps a wrong wall clock from doing harm. The node passes the adjusted due
 * time in `atMs`, next to `delayMs`, as a time on the cluster's replicated clock.
 */
export const DELAY_CORRECTION_MS_MAX = 100;

/** Cancels a pending delayed publish. Added in cluster version 6. */
export interface CancelDelayCommand {
  readonly kind: "cancel-delay";
  readonly topic: string;
  readonly key: string;
}

export type DelayingCommand = DelayCommand | CancelDelayCommand | RecurCommand;
