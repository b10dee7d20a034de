/**
 * The HTTP server's interface to consumers. Changes of a consumer are commands (`put-consumer`, `delete-consumer`), and go through
 * `Broker.submit`.
 */
import type { Login } from "../../base/access/model.js";
import type { Consumer } from "../../state-machine/consumers/consumer-view.js";
import type { StoredMessage } from "../../state-machine/effects.js";

/** A message for a worker or an endpoint. A redriven dead letter comes as the message that it stands for. */
export interface Delivery {
  readonly message: StoredMessage;
  /** The message's event id. It needs no escaping, and neither does the receipt. */
  readonly id: string;
  /** Good at every node. */
  readonly receipt: string;
  /** From 1. */
  readonly attempt: number;
  /** Its last lease ran out, so it may be what crashes workers. */
  readonly isAlone?: true;
}

export interface PullRequest {
  readonly max: number;
  /** How long to wait for the first message. */
  readonly waitMs: number;
  /** The worker, whose right (`mayPull`) the route has checked. It is checked again before the messages are handed over. */
  readonly login?: Login;
  /** Runs `read` once there is memory for so many messages with bodies of so many bytes. If it rejects, the pull does. */
  readonly reserve?: <Read>(messages: number, bytes: number, read: () => Promise<Read>) => Promise<Read>;
}

export interface Pull {
  /** Empty when the time is up or the pull was cancelled. Rejects with a `JangadaError`. */
  readonly deliveries: Promise<readonly Delivery[]>;
  /** The worker has gone, or the node stops. What was leased meanwhile is given back, and spends no attempt. */
  cancel(): void;
}

export interface Answer {
  readonly receipt: string;
  /** "release" gives back a message that never reached the worker, and spends no attempt. */
  readonly outcome: "done" | "retry" | "extend" | "dead" | "release";
  /** For "retry", in place of the consumer's back-off. */
  readonly afterMs?: number | undefined;
  /** For "retry" and "dead". Any text: it is made printable and cut. */
  readonly reason?: string | undefined;
}

export interface ConsumerPort {
  /** As applied on this node. */
  byName(name: string): Consumer | undefined;
  /** In the order of their numbers. */
  all(): Iterable<Consumer>;
  pull(consumer: Consumer, request: PullRequest): Pull;
  /**
   * Resolves with the stale receipts, once the answers are committed. Rejects with a `JangadaError`: `invalid_request` for text
   * that is no receipt or is that of another consumer, and then no answer counts.
   */
  ack(consumer: Consumer, answers: readonly Answer[], login?: Login): Promise<readonly string[]>;
}
