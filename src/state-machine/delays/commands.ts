/** The commands about delayed publishes. */
import type { PublishCommand } from "../topics/commands.js";

/** A publish that takes effect later, in place of the waiting one with its topic and key. Since behaviour 6. */
export interface DelayCommand extends Omit<PublishCommand, "kind"> {
  readonly kind: "delay";
  readonly key: string;
  /** It is due this long after it is applied, by the log's time, or else at the date `atMs`. Either may be 0; see `DELAY_CORRECTION_MS_MAX` for both. */
  readonly delayMs: number;
  readonly atMs: number;
  /** Counted from when the messages are published, in place of their `expiresAtMs`; `null` for never. */
  readonly expirySeconds: number | null;
  /** For grants with `%c`; "" over HTTP. The actor's login and this id are checked again when it is due. */
  readonly clientId: string;
  /** Makes it repeat; `delayMs` and `atMs` then give its first occurrence. Since behaviour 7. */
  readonly schedule?: Schedule;
}

export interface CronRule {
  readonly cron: string;
  readonly zone: string;
}

export type Schedule = ({ readonly everyMs: number } | CronRule) & {
  /** The delay or the time that the publisher asked for. It only tells a repeated registration from a new start. */
  readonly startMs: number;
};

export interface Occurrence {
  /** These two name it, so it does nothing once it is published, or its schedule is cancelled or has other times. */
  readonly number: number;
  readonly dueMs: number;
  /** The following occurrence of a cron expression, by the leader's zone data; 0 for a fixed period. */
  readonly nextMs: number;
  /** The last time of a cron expression before `nextMs`, if that is not `dueMs`. Written only beside `RecurCommand.delaysThroughMs`. */
  readonly lastMs?: number;
}

/** Publishes occurrences that are due, and moves their schedules on. Since behaviour 7. */
export interface RecurCommand {
  readonly kind: "recur";
  /** Not empty without `delaysThroughMs`. */
  readonly occurrences: readonly Occurrence[];
  /** The single delays that wait for the schedules follow up to this due time; see `holdsDelays`. Since behaviour 8. */
  readonly delaysThroughMs?: number;
}

/** Beside a `delayMs`, an `atMs` is a time of the log, the node's correction by its wall clock. It adds this much at most, so that a wrong clock does no harm. */
export const DELAY_CORRECTION_MS_MAX = 100;

/** Removes a delayed publish that waits. Since behaviour 6. */
export interface CancelDelayCommand {
  readonly kind: "cancel-delay";
  readonly topic: string;
  readonly key: string;
}

export type DelayingCommand = DelayCommand | CancelDelayCommand | RecurCommand;
