/**
 * The read-only view of a session, from which any node can serve its client. The objects are live, and valid until the next envelope
 * is applied.
 */
import type { Login } from "../../base/access/model.js";
import type { SessionOwner, SharedItem } from "../effects.js";
import type { OpenExchange, SubscriptionOptions, Will } from "./commands.js";

/** A subscription that matches the positions above `since`, up to `until`. */
export interface SessionSubscription extends SubscriptionOptions {
  /** Number of the share; 0 for an unshared subscription. */
  readonly source: number;
  readonly since: number;
  /** Infinity while in force. A removed or replaced subscription still matches earlier messages (MQTT 5.0, 3.10.4). */
  readonly until: number;
}

/** How far a session is with a source: the live stream or a pass over retained messages. */
export interface DeliveryState {
  /** The cursor: every delivery up to this position is complete. */
  readonly through: number;
  /** Deliveries up to here are complete too, except those in the in-flight table; 0 unless it is above `through`. */
  readonly inflightThrough: number;
  /** Positions above both limits that were acknowledged out of order; ascending. */
  readonly done: readonly number[];
  /** Positions above both limits that have their PUBREC but no PUBCOMP; in the order of the PUBRECs. */
  readonly received: readonly number[];
}

/** An unfinished delivery of the retained messages up to `asOf`, in position order. */
export interface RetainedPass extends DeliveryState {
  readonly source: number;
  readonly asOf: number;
  /** A pass with a past loses a subscription at its UNSUBSCRIBE. Every change replaces the array. */
  readonly subscriptions: readonly SubscriptionOptions[];
  /** Present if the pass has a past: it also delivers all stored messages after this position. */
  readonly pastAfter: number | undefined;
  /**
   * Ascending positions above `through`, neither done nor received, of QoS 2 messages that are no longer retained. The client may
   * have one of them and wait for its PUBREL.
   */
  readonly gone: readonly number[];
}

/** A session's place in a share. It outlasts the subscription while the session holds messages of the share. */
export interface Membership {
  /** Number of the share. */
  readonly source: number;
  /** How many messages of QoS 1 and 2 the member may hold; Infinity when only the limit for all members applies. */
  readonly window: number;
}

export interface Session {
  readonly number: number;
  readonly clientId: string;
  /** Of the latest connection. Only its user can resume the session. */
  readonly login: Login;
  /** Grows with every connection. */
  readonly epoch: number;
  /** Where the client is connected; `null` when it is not. */
  readonly owner: SessionOwner | null;
  readonly expirySeconds: number;
  /** When the session expires unless the client returns; 0 while connected, or for never. */
  readonly endsAtMs: number;
  readonly createdAtMs: number;
  /** When the present connection began, or the last one ended. */
  readonly sinceMs: number;
  readonly will: Will | null;
  /**
   * The session began with an expiry above 0, so its subscriptions and progress are replicated. Other sessions keep these in their
   * connection and replicate only shared subscriptions.
   */
  readonly isKept: boolean;
  /** Every change replaces the array, so a comparison by identity detects it. */
  readonly subscriptions: readonly SessionSubscription[];
  readonly live: DeliveryState;
  /** Oldest first. They come before anything of the live stream that is above their `asOf`. */
  readonly passes: readonly RetainedPass[];
  /** Held QoS 1 and 2 messages of each share: the received ones in PUBREC order, then the others in order of assignment. */
  readonly shared: readonly SharedItem[];
  readonly memberships: readonly Membership[];
  /** The in-flight table: the persisted exchanges of all sources. `null` for a session from before behaviour 3, until it first reports one. */
  readonly inflight: readonly OpenExchange[] | null;
  /** Head of the stream when the present connection began: QoS 0 messages up to here are not sent any more. */
  readonly openedAt: number;
  /** Head of the stream when the last connection ended. */
  readonly closedAt: number;
  /**
   * Messages up to here may have been sent before and get DUP at QoS 1 and 2; later ones were not sent. Set to the head when the
   * true position is unknown, as after a node's death.
   */
  readonly sentThrough: number;
  /** QoS 2 packet identifiers of the client that are not released. */
  readonly incoming: ReadonlySet<number>;
}
