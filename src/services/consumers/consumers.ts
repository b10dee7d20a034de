/**
 * The interface through which the HTTP server reads from consumers. Changes to a consumer are submitted
 * separately through `Broker.submit`, as `put-consumer` and `delete-consumer` commands.
 */
import type { Identity } from "../../base/access/model.ts";
import type { Consumer } from "../../state-machine/consumers/consumer-view.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import type { RequestHolders } from "../requests/replies.ts";
import type { PushSender } from "./sender.ts";

/**
 * One attempt to deliver a message from a consumer's queue, to a client that pulls it or to a webhook. When a
 * dead letter is sent back for another try, the recipient gets the original message.
 */
export interface JobDelivery {
  readonly message: StoredMessage;
  /** The message's event id. Neither the id nor the receipt contains characters that need escaping. */
  readonly id: string;
  /** The token with which the worker acknowledges this delivery. It is valid on every node. */
  readonly receipt: string;
  /** The number of this delivery attempt, starting at 1. */
  readonly attempt: number;
  /**
   * Set if this message is delivered alone instead of in a batch. That happens when its last delivery was not
   * acknowledged in time, because the message may have crashed the worker that received it.
   */
  readonly isAlone?: true;
}

export interface PullRequest {
  readonly max: number;
  /** How long to wait for the first message. */
  readonly waitMs: number;
  /**
   * The worker's identity. The route has already checked its permission (`mayPull`), which is checked again
   * before the messages are returned.
   */
  readonly identity?: Identity;
  /**
   * Limits the memory used for loading the pulled messages. It waits until there is room for the given number
   * of messages and body bytes, and then calls `read` to load them. If it rejects, the pull request fails.
   */
  readonly reserve?: <Read>(messages: number, bytes: number, read: () => Promise<Read>) => Promise<Read>;
}

export interface Pull {
  /**
   * Resolves with the pulled messages, or with none on timeout or cancellation. Rejects with a
   * `JangadaError`.
   */
  readonly deliveries: Promise<readonly JobDelivery[]>;
  /**
   * Cancels the pull request because its client disconnected or the node is stopping. Messages already
   * reserved for it go back to the consumer's queue, without using up a delivery attempt.
   */
  readonly cancel: () => void;
}

export interface AckRequest {
  readonly receipt: string;
  /**
   * The result of processing the message. "release" returns a message that never reached the worker, without
   * counting an attempt.
   */
  readonly outcome: "done" | "retry" | "extend" | "dead" | "release";
  /** The delay before redelivery if the outcome is "retry". It overrides the consumer's backoff. */
  readonly afterMs?: number | undefined;
  /**
   * The failure reason if the outcome is "retry" or "dead". Any text is accepted: it is truncated, and
   * unprintable characters are replaced.
   */
  readonly reason?: string | undefined;
}

export interface ConsumerPort extends RequestHolders {
  /** The sender of webhook requests, through which the HTTP server sends test messages. */
  readonly sender: PushSender;
  /** Returns the consumer with this name from this node's applied state. */
  byName(name: string): Consumer | undefined;
  /** Returns all consumers, ordered by consumer number. */
  all(): Iterable<Consumer>;
  pull(consumer: Consumer, request: PullRequest): Pull;
  /**
   * Commits the acknowledgements and resolves with the receipts that were stale. Rejects with a
   * `JangadaError`. If a receipt is malformed or belongs to another consumer, the code is `invalid_request`
   * and none of the acknowledgements is applied.
   */
  ack(
    consumer: Consumer,
    ackRequests: readonly AckRequest[],
    identity?: Identity,
  ): Promise<readonly string[]>;
}
