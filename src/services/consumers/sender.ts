/**
 * The interface for delivering one message to a push consumer's destination. The caller handles retries,
 * ordering and outages.
 */

import type { Cancel } from "../../base/runtime/clock.ts";
import type { PresetName } from "../../base/texts/notification-presets.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import type { Dates } from "../../state-machine/stream/calendar.ts";

export interface Push {
  /** The message. Its publisher is null if the consumer's user may not see it. */
  readonly message: StoredMessage;
  /** The message's event id, which is the same for every attempt. */
  readonly id: string;
  /** The number of this delivery attempt, starting at 1. */
  readonly attempt: number;
  /** The consumer's name. */
  readonly consumer: string;
  /** The consumer's destination, in the format of `ConsumerSettings.destination`. */
  readonly destination: string;
  /** The escaped text that a destination with a preset gets in place of the message. */
  readonly text?: string;
  /** The time within which the sender must report the push's outcome. */
  readonly timeoutMs: number;
  /** Whether this is a test message, whose timeout is not a setting of the consumer. */
  readonly isTest?: boolean;
  /**
   * The timestamp for the webhook signature, which endpoints compare with their clock. Defaults to the
   * sender's current time.
   */
  readonly sentAtMs?: number;
  /** Converts the message's timestamps from the cluster's replicated clock to wall-clock time. */
  readonly dates: Dates;
  /**
   * Called when the connection is established, never before `send` has returned. If the callback cancels the
   * push, nothing is sent.
   */
  readonly onConnected?: () => void;
}

/**
 * The result of a push. `reason` is shown to operators and stored in dead letters, so it must not contain
 * secrets.
 */
export type PushOutcome =
  | { readonly kind: "done" }
  /**
   * The webhook endpoint did not accept the message. "failed" means that the message may be at fault.
   * "refused" points to the endpoint, as with a dropped connection, a proxy error or wrong credentials.
   *
   * The state machine normally decides whether this uses up one of the message's delivery attempts. With custom
   * retry settings, "failed" always does.
   */
  | { readonly kind: "failed"; readonly reason: string; readonly retryAfterMs?: number | undefined }
  | {
      readonly kind: "refused";
      readonly reason: string;
      /** Whether a notification service has rejected the webhook's credentials or address. */
      readonly isDenied?: boolean;
      readonly retryAfterMs?: number | undefined;
    }
  /**
   * The endpoint is unreachable or asks for fewer requests. The consumer backs off, and no attempt is
   * counted.
   */
  | {
      readonly kind: "down";
      readonly reason: string;
      readonly isRateLimited?: boolean;
      readonly retryAfterMs?: number | undefined;
    }
  /** The endpoint asks for no further messages, so the consumer is paused. */
  | { readonly kind: "gone"; readonly reason: string };

export interface PushSender {
  /**
   * Sends one message. Unless the push is cancelled, calls `done` exactly once, asynchronously. Never throws.
   */
  send(push: Push, done: (outcome: PushOutcome) => void): Cancel;
  /** Returns the destination's rate limit in pushes per second, or 0 for no limit. */
  rateOf?(destination: string): number;
  /** Returns the preset of a destination that is a notification service. */
  presetOf?(destination: string): PresetName | undefined;
  /** Closes idle connections. Call this after all pushes have been cancelled. */
  close(): void;
}
