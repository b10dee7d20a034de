/** Port: takes one message to a consumer's destination. Retries, order and outages are the pusher's concern. */
import type { Cancel } from "../../base/runtime/clock.js";
import type { Dates } from "../../state-machine/stream/calendar.js";
import type { Delivery } from "./consumers.js";

export interface Push extends Omit<Delivery, "receipt" | "isAlone"> {
  /** The consumer's name. */
  readonly consumer: string;
  /** As in `ConsumerSettings`. */
  readonly destination: string;
  /** The outcome must be known within this time. */
  readonly timeoutMs: number;
  /** The date in the signature, which endpoints compare with their clock. Without it the sender's own clock gives it. */
  readonly sentAtMs?: number;
  /** Gives the dates of the message. */
  readonly dates: Dates;
  /** Called when the push has a connection, never before `send` has returned. If this cancels the push, nothing is sent on it. */
  readonly onConnected?: () => void;
}

/** A reason is shown to operators and stored in dead letters, so it must hold no secret. */
export type PushOutcome =
  | { readonly kind: "done" }
  /**
   * The endpoint did not take this message, and the rule of blame decides whether that spends an attempt. For a consumer with its own
   * retries, "failed" always does. "refused" is an answer that a proxy or a wrong secret gives to every message, or a closed connection.
   */
  | { readonly kind: "failed"; readonly reason: string; readonly retryAfterMs?: number | undefined }
  | { readonly kind: "refused"; readonly reason: string; readonly retryAfterMs?: number | undefined }
  /** The endpoint cannot be reached, or asks for fewer requests. The consumer backs off, and no message is to blame. */
  | { readonly kind: "down"; readonly reason: string; readonly retryAfterMs?: number | undefined }
  /** The endpoint wants nothing more. The consumer is paused. */
  | { readonly kind: "gone"; readonly reason: string };

export interface PushSender {
  /** Calls `done` once and never before it has returned, unless it is cancelled. Does not throw. */
  send(push: Push, done: (outcome: PushOutcome) => void): Cancel;
  /** The most pushes a second that the destination is to get; 0 for no limit. */
  rateOf?(destination: string): number;
  /** Closes idle connections, after all pushes are cancelled. */
  close(): void;
}
