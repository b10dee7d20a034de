/**
 * Defines the read-only view of a session, from which any node can serve its client. The objects are not
 * copies, and are valid only until the next log entry is applied.
 */
import type { Identity } from "../../base/access/model.js";
import type { SessionOwner, SharedItem } from "../effects.js";
import type { OpenExchange, SubscriptionOptions, Will } from "./commands.js";

/** A subscription that matches messages with stream positions above `since`, up to and including `until`. */
export interface SessionSubscription extends SubscriptionOptions {
  /** The id of the shared subscription, or 0 for a non-shared subscription. */
  readonly source: number;
  readonly since: number;
  /**
   * The last stream position that the subscription matches, or `Infinity` while it is active. A removed or
   * replaced subscription still matches earlier messages (MQTT 5.0, 3.10.4).
   */
  readonly until: number;
}

/** A session's delivery progress for one source of messages: the live stream or a `RetainedPass`. */
export interface DeliveryState {
  /** The cursor: every delivery up to this position is complete. */
  readonly through: number;
  /**
   * The position up to which all deliveries are complete, except those in the session's in-flight table. It
   * is 0 unless it is above `through`.
   */
  readonly inflightThrough: number;
  /**
   * The positions above `through` and `inflightThrough` that were acknowledged out of order, sorted
   * ascending.
   */
  readonly done: readonly number[];
  /**
   * The positions above `through` and `inflightThrough` for which PUBREC has arrived but PUBCOMP has not, in
   * the order of the PUBRECs.
   */
  readonly received: readonly number[];
}

/** An unfinished delivery of the retained messages up to `asOf`, in position order. */
export interface RetainedPass extends DeliveryState {
  readonly source: number;
  readonly asOf: number;
  /**
   * The subscriptions that this delivery serves. If it replays history, an UNSUBSCRIBE removes the
   * subscription. Every change replaces the array.
   */
  readonly subscriptions: readonly SubscriptionOptions[];
  /**
   * The stream position after which all stored messages are replayed too, or `undefined` to deliver only
   * retained messages.
   */
  readonly historyAfter: number | undefined;
  /**
   * The positions of unacknowledged QoS 2 messages above `through` that are no longer retained, sorted
   * ascending. The client may have received one of them and be waiting for its PUBREL.
   */
  readonly gone: readonly number[];
}

/**
 * A session's membership in a shared subscription. After an unsubscribe, it lasts until the session has
 * acknowledged its assigned messages.
 */
export interface SharedMembership {
  /** The id of the shared subscription. */
  readonly source: number;
  /**
   * The maximum number of unacknowledged QoS 1 and 2 messages for this member, or `Infinity` if only the
   * general per-member limit applies.
   */
  readonly window: number;
}

export interface Session {
  readonly number: number;
  readonly clientId: string;
  /** The client's identity on its most recent connection. Only the same user can resume the session. */
  readonly identity: Identity;
  /** A counter that increases with each connection to the session. */
  readonly epoch: number;
  /** The process that the client is connected to, or `null` if it is offline. */
  readonly owner: SessionOwner | null;
  readonly expirySeconds: number;
  /**
   * The log time at which the session expires unless the client reconnects. It is 0 while the client is
   * connected, or if the session never expires.
   */
  readonly endsAtMs: number;
  readonly createdAtMs: number;
  /** The log time at which the current connection began or, for an offline session, the last one ended. */
  readonly sinceMs: number;
  readonly will: Will | null;
  /**
   * Whether the session is persistent: it began with an expiry interval above 0, so its subscriptions and
   * progress are replicated. Other sessions keep these in their connection, and replicate only shared
   * subscriptions.
   */
  readonly isPersistent: boolean;
  /**
   * The session's replicated subscriptions. Every change replaces the array, so comparing by identity detects
   * a change.
   */
  readonly subscriptions: readonly SessionSubscription[];
  readonly live: DeliveryState;
  /**
   * The unfinished deliveries of retained messages, oldest first. Each is sent before any live message with a
   * position above its `asOf`.
   */
  readonly passes: readonly RetainedPass[];
  /**
   * The unacknowledged QoS 1 and 2 messages from shared subscriptions. For each subscription, those with a
   * PUBREC come first, in PUBREC order, and the rest follow in order of assignment.
   */
  readonly shared: readonly SharedItem[];
  readonly memberships: readonly SharedMembership[];
  /**
   * The in-flight table: the recorded unfinished deliveries from all sources. It is `null` for a session from
   * before cluster version 3, until a table is first reported.
   */
  readonly inflight: readonly OpenExchange[] | null;
  /**
   * The newest stream position when the current connection began. QoS 0 messages up to this position are no
   * longer sent.
   */
  readonly openedAt: number;
  /** The newest stream position when the last connection ended. */
  readonly closedAt: number;
  /**
   * The stream position up to which messages may already have been sent, so that they need the DUP flag at
   * QoS 1 and 2. It is set to the newest position if the exact value is unknown, as after a node failure.
   */
  readonly sentThrough: number;
  /** The packet identifiers of the client's QoS 2 publishes for which no PUBREL has arrived yet. */
  readonly incoming: ReadonlySet<number>;
}
