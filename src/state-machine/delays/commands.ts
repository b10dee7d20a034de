/** Defines the commands for delayed publishes and schedules. */
import type { PublishCommand } from "../topics/commands.ts";

/**
 * Publishes messages at a later time. It replaces the pending delayed publishes with the same topic and key
 * that its sender controls (see owners.ts).
 */
export interface DelayCommand extends Omit<PublishCommand, "kind"> {
  readonly kind: "delay";
  readonly key: string;
  /**
   * How long to wait before publishing, counted from when the command is applied. It combines with `atMs`:
   *
   * - If only `atMs` is set, the messages are published at that wall-clock time.
   * - If both are 0, they are published at once.
   * - If both are set, `atMs` can lengthen the delay by about `DELAY_CORRECTION_MS_MAX` at most.
   */
  readonly delayMs: number;
  readonly atMs: number;
  /**
   * The message expiry interval, counted from when the messages are published, or `null` for no expiry. It
   * overrides their `expiresAtMs`.
   */
  readonly expirySeconds: number | null;
  /**
   * The publisher's MQTT client id, or "" over HTTP. The publisher's permissions are checked again when the
   * delay ends, and a permission's topic filter may contain `%c`, which stands for this id.
   */
  readonly clientId: string;
  /** The schedule on which the publish repeats. `delayMs` and `atMs` then give the first occurrence. */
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
   * The id of the repeating schedule to run. The run is ignored if the schedule was cancelled, or if its next
   * due time is no longer `dueMs` because it has already run or was rescheduled.
   */
  readonly number: number;
  readonly dueMs: number;
  /**
   * The time of a cron schedule's next occurrence, computed with the leader's time zone data, or 0 for a
   * fixed interval.
   */
  readonly nextMs: number;
  /**
   * The time of a cron schedule's last missed run, if it missed several. If an hourly schedule was due at
   * 09:00 and the cluster was down until 11:30, this is 11:00.
   *
   * Only the newer form of the command, which has the field `delaysThroughMs`, encodes this value.
   */
  readonly lastMs?: number;
}

/** Publishes the due occurrences of schedules, and advances each schedule to its next time. */
export interface RecurCommand {
  readonly kind: "recur";
  /**
   * The due runs of repeating schedules, whose messages this command publishes. The list may be empty only if
   * `delaysThroughMs` is set.
   */
  readonly occurrences: readonly Occurrence[];
  /**
   * If set, the command also publishes the one-time delayed messages that were due by this time. After an
   * outage, both those messages and repeating schedules are overdue. Publishing both kinds with one command
   * keeps them in order of due time.
   */
  readonly delaysThroughMs?: number;
}

/**
 * The most by which a node may lengthen a delayed publish's delay, through `DelayCommand.atMs`. A node does
 * that when the cluster's clock is behind its own, so that the message does not appear early. The limit keeps
 * a node with a wrong clock from postponing the message for long.
 */
export const DELAY_CORRECTION_MS_MAX = 100;

/** Cancels the pending delayed publishes with a topic and key that its sender controls (see owners.ts). */
export interface CancelDelayCommand {
  readonly kind: "cancel-delay";
  readonly topic: string;
  readonly key: string;
  /** If set, only this user's is cancelled. "" stands for anonymous clients. Added in cluster version 12. */
  readonly user?: string;
}

export type DelayingCommand = DelayCommand | CancelDelayCommand | RecurCommand;
