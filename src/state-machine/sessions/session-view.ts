/**
 * Defines the read-only view of a session, from which any node can serve its client. The objects are not
 * copies, and are valid only until the next log entry is applied.
 */
import type { Identity } from "../../base/access/model.ts";
import type { Drop } from "../drops.ts";
import type { SessionOwner, SharedItem } from "../effects.ts";
import type { OpenExchange, SubscriptionOptions, Will } from "./commands.ts";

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

/**
 * Records which messages an MQTT client has acknowledged. It covers either the session's ordinary
 * subscriptions, or the retained messages for one SUBSCRIBE (`RetainedPass`).
 */
export interface DeliveryState {
  /**
   * A cumulative acknowledgement: delivery to the client is complete for all messages up to this stream
   * position.
   */
  readonly through: number;
  /**
   * Every message up to this stream position is delivered, except those listed in `Session.inflight`. For
   * example, if the client has acknowledged 1 to 10 except 7, this is 10 and the list has 7. It is 0 if it
   * would add nothing to the cumulative acknowledgement `through`.
   */
  readonly inflightThrough: number;
  /**
   * The stream positions of the messages that the client has acknowledged out of order, sorted ascending.
   * After acknowledgements for 1, 2 and 5, for example, this is [5]. A position leaves the list once a
   * cumulative acknowledgement (`through` or `inflightThrough`) covers it.
   */
  readonly done: readonly number[];
  /**
   * The stream positions of the QoS 2 messages for which the client has sent PUBREC but not PUBCOMP, in the
   * order of the PUBRECs. After a reconnect, only PUBREL is resent for them. Only positions above both
   * `through` and `inflightThrough` are listed.
   */
  readonly received: readonly number[];
}

/**
 * An unfinished delivery of retained messages to a client after a SUBSCRIBE. The messages are sent oldest
 * first, up to `asOf`, the newest stream position when the client subscribed.
 */
export interface RetainedPass extends DeliveryState {
  readonly source: number;
  readonly asOf: number;
  /**
   * The subscriptions for which these retained messages are being sent, all from one SUBSCRIBE.
   *
   * An UNSUBSCRIBE normally leaves the list unchanged. If the SUBSCRIBE also asked for message history, the
   * list is replaced by a copy without the unsubscribed filter, so that no more history is sent for it.
   */
  readonly subscriptions: readonly SubscriptionOptions[];
  /**
   * If set, the new subscriptions also receive all stored messages after this stream position. If
   * `undefined`, they receive only the retained messages.
   */
  readonly historyAfter: number | undefined;
  /**
   * The stream positions of retained QoS 2 messages that were replaced or deleted before the client
   * acknowledged them, sorted ascending. They are remembered because the client may have received one and be
   * waiting for its PUBREL.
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
   * The maximum number of unacknowledged QoS 1 and 2 messages that the shared subscription may assign to this
   * session. `Infinity` means that only the broker's fixed limit for every subscriber applies.
   */
  readonly window: number;
  /** The number of those messages. */
  readonly count: number;
  /** Whether the session gets only messages that may crash it, each after it has acknowledged everything else. */
  readonly isOnTrial: boolean;
  /** Returns the unacknowledged messages that the shared subscription has assigned to the session. */
  items(): Iterable<SharedItem>;
}

/**
 * What a trace needs to know about a persistent session besides its cursor. The numbers are stream positions.
 * Before cluster version 10, they are 0 and the list is empty.
 */
export interface SessionHistory {
  /** The newest position when the session began. Earlier messages may have gone to another session. */
  readonly startedAt: number;
  /**
   * The newest position when a subscription was last removed or replaced. The remaining subscriptions do not
   * tell whether the client was sent a message up to this position.
   */
  readonly changedThrough: number;
  /**
   * The newest position when a SUBSCRIBE last asked for retained messages. Those deliveries are not recorded, so
   * a trace cannot say that the client missed a retained message up to this position.
   */
  readonly retainedThrough: number;
  /**
   * The newest position when a SUBSCRIBE last asked to replay stored messages. A replay is not recorded, so a
   * trace cannot say that the client missed any message up to this position.
   */
  readonly replayedThrough: number;
  /** The QoS 1 and 2 messages of non-shared subscriptions that the cursor passed without an acknowledgement. */
  readonly drops: readonly Drop[];
}

export interface Session extends SessionHistory {
  readonly number: number;
  readonly clientId: string;
  /**
   * The client's identity on its most recent connection. If it names a user, only that user can resume the
   * session.
   */
  readonly identity: Identity;
  /** A counter that increases with each connection to the session. */
  readonly epoch: number;
  /** The process that the client is connected to, or `null` if it is offline. */
  readonly owner: SessionOwner | null;
  readonly expirySeconds: number;
  /**
   * When the session expires unless the client reconnects, on the cluster's replicated clock. It is 0 while
   * the client is connected, or if the session never expires.
   */
  readonly endsAtMs: number;
  readonly createdAtMs: number;
  /**
   * When the client connected or, if it is offline, when it disconnected. It is a time on the cluster's
   * replicated clock.
   */
  readonly sinceMs: number;
  readonly will: Will | null;
  /**
   * Whether the session was created with a Session Expiry Interval above 0. If so, its subscriptions and
   * acknowledgements are replicated. For any other session, only shared subscriptions are replicated, and the
   * rest stays on the node that the client is connected to.
   */
  readonly isPersistent: boolean;
  /**
   * Whether the session is not persistent although the client connected without Clean Start, which is a common
   * mistake in MQTT 5. It is always false before cluster version 10.
   */
  readonly lacksExpiry: boolean;
  /**
   * The session's replicated subscriptions, including ended ones. A long list is built again after each change,
   * so code that runs for every SUBSCRIBE must use the counts and `subscriptionsTo` instead.
   */
  readonly subscriptions: readonly SessionSubscription[];
  /** An object that is replaced whenever the subscriptions change. Pass it to `editsSince` to learn how. */
  readonly subscriptionsVersion: object;
  /** The length of `subscriptions`. */
  readonly subscriptionCount: number;
  /** The number of subscriptions that were neither removed nor replaced. */
  readonly activeCount: number;
  /** Returns the active and ended subscriptions to one filter, oldest first. */
  subscriptionsTo(filter: string, share: string): readonly SessionSubscription[];
  activeSubscription(filter: string, share: string): SessionSubscription | undefined;
  readonly live: DeliveryState;
  /**
   * The deliveries of retained messages that the client's SUBSCRIBE packets started and that are not
   * finished, oldest first. Each is sent before any message that was published after its SUBSCRIBE.
   */
  readonly passes: readonly RetainedPass[];
  /**
   * The unacknowledged QoS 1 and 2 messages from shared subscriptions. For each subscription, those with a
   * PUBREC come first, in PUBREC order, and the rest follow in order of assignment.
   */
  readonly shared: readonly SharedItem[];
  /** Like `subscriptions`, a long list is built again after each change. */
  readonly memberships: readonly SharedMembership[];
  readonly membershipCount: number;
  membershipOf(source: number): SharedMembership | undefined;
  /**
   * Returns the memberships that count as one worker together with `member`, including itself. A crash affects
   * them all.
   */
  siblingsOf(member: SharedMembership): readonly SharedMembership[];
  /**
   * The QoS 1 and 2 messages that were sent to the client and are not fully acknowledged, with their packet
   * identifiers. For a session from before cluster version 3, it is `null` until the client's node first
   * reports such a list.
   */
  readonly inflight: readonly OpenExchange[] | null;
  /**
   * The position of the newest message in the stream at the moment the client connected. QoS 0 messages that
   * were published before that moment are not sent to it.
   */
  readonly openedAt: number;
  /** The position of the newest message in the stream at the moment the client last disconnected. */
  readonly closedAt: number;
  /**
   * Messages up to this stream position may already have been sent to the client, so at QoS 1 and 2 they are
   * resent with the DUP flag. If it is unknown what was sent, as after a node failure, this is set to the
   * newest position in the stream.
   */
  readonly sentThrough: number;
  /** The packet identifiers of the client's QoS 2 publishes for which no PUBREL has arrived yet. */
  readonly incoming: ReadonlySet<number>;
}
