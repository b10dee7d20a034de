/** Port: takes one message to a consumer's destination. Retries, order and outages are the pusher's concern. */
import type { Cancel } from "../runtime/clock.js";
import type { Delivery } from "./consumers.js";

export interface Push extends Omit<Delivery, "receipt"> {
  /** The consumer's name. */
  readonly consumer: string;
  /** As in `ConsumerSettings`. */
  readonly destination: string;
  /** The outcome must be known within this time. */
  readonly timeoutMs: number;
  /** The date in the signature, which endpoints compare with their clock. Without it the sender's own clock gives it. */
  readonly sentAtMs?: number;
}

/** A reason is shown to operators and stored in dead letters, so it must hold no secret. */
export type PushOutcome =
  | { readonly kind: "done" }
  /** The endpoint is up and did not take this message. That spends an attempt. */
  | { readonly kind: "failed"; readonly reason: string }
  /** The endpoint takes nothing now. The consumer backs off, and no attempt is spent. */
  | { readonly kind: "down"; readonly reason: string; readonly retryAfterMs?: number | undefined }
  /** The endpoint closed the connection without an answer. It counts as down, unless it takes other messages. */
  | { readonly kind: "dropped"; readonly reason: string }
  /** The endpoint wants nothing more. The consumer is paused. */
  | { readonly kind: "gone"; readonly reason: string };

export interface Sender {
  /** Calls `done` once and never before it has returned, unless it is cancelled. Does not throw. */
  send(push: Push, done: (outcome: PushOutcome) => void): Cancel;
  /** Closes idle connections, after all pushes are cancelled. */
  close(): void;
}
