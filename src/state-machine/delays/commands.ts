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
   * The delay in log time, counted from when the command is applied. If it is 0, the publish is due at the
   * date `atMs`. Either may be 0; see `DELAY_CORRECTION_MS_MAX` for the case that both are set.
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
   * The initial delay or start time that the publisher requested. It distinguishes registering the same
   * schedule again from giving it a new start.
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
   * The last time before `nextMs` that the cron expression matches, if that differs from `dueMs`. It is
   * encoded only if `RecurCommand.delaysThroughMs` is set.
   */
  readonly lastMs?: number;
}

/**
 * Publishes the due occurrences of schedules, and advances each schedule to its next time. Added in cluster
 * version 7.
 */
export interface RecurCommand {
  readonly kind: "recur";
  /** The occurrences to publish. The list may be empty only if `delaysThroughMs` is set. */
  readonly occurrences: readonly Occurrence[];
  /**
   * The due time up to which one-time delayed publishes are also published. They were held back to stay in
   * order with late schedules; see `holdsDelays`. Added in cluster version 8.
   */
  readonly delaysThroughMs?: number;
}

/**
 * The most that a node's clock correction can add to a delay, so that a wrong clock does no harm. If a
 * command has both `delayMs` and `atMs`, then `atMs` is that correction: the due time in log time, as
 * estimated from the node's wall clock.
 */
export const DELAY_CORRECTION_MS_MAX = 100;

/** Cancels a pending delayed publish. Added in cluster version 6. */
export interface CancelDelayCommand {
  readonly kind: "cancel-delay";
  readonly topic: string;
  readonly key: string;
}

export type DelayingCommand = DelayCommand | CancelDelayCommand | RecurCommand;
