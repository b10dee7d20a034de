/** The commands about delayed publishes. */
import type { PublishCommand } from "../topics/commands.js";

/** A publish that takes effect later, in place of the waiting one with its topic and key. Since behaviour 6. */
export interface DelayCommand extends Omit<PublishCommand, "kind"> {
  readonly kind: "delay";
  readonly key: string;
  /** It is due this long after it is applied, by the log's time, and not before `atMs`. Either may be 0; see `DELAY_CORRECTION_MS_MAX` for both. */
  readonly delayMs: number;
  readonly atMs: number;
  /** Counted from when the messages are published, in place of their `expiresAtMs`; `null` for never. */
  readonly expirySeconds: number | null;
  /** For grants with `%c`; "" over HTTP. The actor's login and this id are checked again when it is due. */
  readonly clientId: string;
}

/** Beside a `delayMs`, an `atMs` is the node's correction by its wall clock. It adds this much at most, so that a wrong clock does no harm. */
export const DELAY_CORRECTION_MS_MAX = 100;

/** Removes a delayed publish that waits. Since behaviour 6. */
export interface CancelDelayCommand {
  readonly kind: "cancel-delay";
  readonly topic: string;
  readonly key: string;
}

export type DelayingCommand = DelayCommand | CancelDelayCommand;
