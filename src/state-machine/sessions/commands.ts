/** Defines the commands for MQTT sessions and for the nodes that serve them. */
import type { Identity } from "../../base/access/model.js";

/**
 * The Session Expiry Interval of a session that never expires (MQTT 5.0, 3.1.2.11.2). It also represents
 * Clean Session 0 of MQTT 3.1.1.
 */
export const SESSION_NEVER_EXPIRES = 0xffff_ffff;

/**
 * The last will: a message that is published when a client's connection closes without a normal DISCONNECT
 * (MQTT 5.0, 3.1.2.5).
 */
export interface Will {
  readonly topic: string;
  readonly payload: Uint8Array;
  readonly contentType: string;
  readonly qos: 0 | 1 | 2;
  readonly retain: boolean;
  /** The message's MQTT 5 properties in wire format, as in `OutgoingMessage`. */
  readonly properties: Uint8Array;
  /** The Message Expiry Interval, counted from when the will message is published, or 0 for no expiry. */
  readonly expirySeconds: number;
  /**
   * The Will Delay Interval, counted from the end of the connection (MQTT 5.0, 3.1.3.2.2). If the session
   * ends earlier, the will message is published then.
   */
  readonly delaySeconds: number;
}

/** A topic filter and its subscription options (MQTT 5.0, 3.8.3). */
export interface SubscriptionOptions {
  /** The topic filter, without any `$share/name/` prefix. */
  readonly filter: string;
  /** The share name of a shared subscription, or "" for a non-shared subscription. */
  readonly share: string;
  readonly qos: 0 | 1 | 2;
  readonly noLocal: boolean;
  readonly retainAsPublished: boolean;
  /**
   * When to send retained messages: 0 always, 1 only if the subscription is new, 2 never (MQTT 5.0, 3.8.3.1).
   */
  readonly retainHandling: 0 | 1 | 2;
  /** The MQTT Subscription Identifier, or 0 if there is none. */
  readonly subscriptionId: number;
  /**
   * The narrower filters that the client may read, if it may not read everything that `filter` matches. The
   * state machine computes them; commands do not carry them.
   */
  readonly within?: readonly string[] | undefined;
}

/**
 * Connects a client, by taking over the session with its client id or creating one (MQTT 5.0, 3.1.2.4). The
 * submitting process becomes the session's owner. Any previous connection, on any node, is closed, and its
 * will message is published as section 3.1.2.5 requires.
 */
export interface OpenSessionCommand {
  readonly kind: "open-session";
  readonly clientId: string;
  /** Whether to discard any existing session first (MQTT 5.0, 3.1.2.4). */
  readonly cleanStart: boolean;
  /** How long the session outlives its connection, from 0 (not at all) to `SESSION_NEVER_EXPIRES`. */
  readonly expirySeconds: number;
  readonly will: Will | null;
  /**
   * The client's authenticated identity, which is absent if access control is off. Added in cluster version
   * 4.
   */
  readonly identity?: Identity;
  /**
   * Set if the node has no capacity for another topic, so that no status topic under `$clients/` is created
   * for this client. Added in cluster version 6.
   */
  readonly withoutTopic?: true;
  /**
   * The log time at which the CONNECT packet reached its node. A delayed CONNECT cannot take over a
   * connection that arrived later. Added in cluster version 7.
   */
  readonly arrivedMs?: number;
  /**
   * The log time of the last entry that the node had applied when it submitted this command. A new leader may
   * resume from an earlier time than that node's clock showed in `arrivedMs`. A CONNECT that waited for a new
   * leader therefore cannot take over a connection that another node accepted after `seenMs`.
   */
  readonly seenMs?: number;
}

/**
 * Identifies the connection that sent a command. If `epoch` is not that of the session's current connection,
 * the command fails with `session_displaced`.
 */
export interface OfSession {
  readonly session: number;
  readonly epoch: number;
}

/** Reports that a session's connection has closed. */
export interface CloseSessionCommand extends OfSession {
  readonly kind: "close-session";
  /**
   * Whether to publish the will message. It is false after a DISCONNECT with reason code 0x00 (MQTT 5.0,
   * 3.1.2.5).
   */
  readonly withWill: boolean;
  /** The Session Expiry Interval from the DISCONNECT packet, or `null` to keep the current interval. */
  readonly expirySeconds: number | null;
  /**
   * The stream position up to which live messages of any QoS were sent on this connection, or 0 if none were.
   */
  readonly sentThrough: number;
  /**
   * The disconnect reason for the client's event under `$clients/`. It is set only while those events are
   * enabled. Added in cluster version 6.
   */
  readonly reason?: string;
}

/**
 * Disconnects a client at an operator's request, which triggers its will message. With `forget`, the session
 * is deleted too.
 */
export interface DisplaceSessionCommand {
  readonly kind: "displace-session";
  readonly clientId: string;
  readonly forget: boolean;
}

/**
 * Adds or replaces the subscriptions of a persistent session, or the shared subscriptions of any session.
 * They match the messages published after this command.
 */
export interface SubscribeCommand extends OfSession {
  readonly kind: "subscribe";
  readonly subscriptions: readonly SubscriptionOptions[];
  /**
   * The stream position after which stored messages are first replayed to each new, non-shared subscription.
   * Added in cluster version 7.
   */
  readonly historyAfter?: number;
}

export interface UnsubscribeCommand extends OfSession {
  readonly kind: "unsubscribe";
  readonly filters: readonly { readonly filter: string; readonly share: string }[];
}

/**
 * Records a PUBREL from a persistent session, which frees the packet identifier for another message (MQTT
 * 5.0, 4.3.3).
 */
export interface ReleaseCommand extends OfSession {
  readonly kind: "release";
  readonly packetId: number;
}

/**
 * Reports a session's delivery progress for one source of messages. `received` and `done` list QoS 1 and 2
 * deliveries.
 */
export interface SessionProgress extends OfSession {
  /**
   * The source of the messages: 0 for the live stream, and otherwise the id of a `RetainedPass` or of a
   * shared subscription.
   */
  readonly source: number;
  /**
   * The stream position up to which all of the source's deliveries are complete. A `RetainedPass` is finished
   * when this reaches its `asOf`. It is 0 if unchanged, and always for a shared subscription.
   */
  readonly through: number;
  /** The highest stream position that was sent or skipped, at any QoS, or 0 if unchanged. */
  readonly sentThrough: number;
  /**
   * The positions above `through` for which PUBREC has arrived, in any order. Only PUBREL is resent for them.
   */
  readonly received: readonly number[];
  /** The positions above `through` for which PUBACK or PUBCOMP has arrived, or which will never be sent. */
  readonly done: readonly number[];
  /**
   * The new list of the session's in-flight deliveries from this source, which replaces the stored list.
   * Added in cluster version 3.
   */
  readonly inflight?: InflightTable;
  /**
   * The new limit on unacknowledged QoS 1 and 2 messages that a shared subscription may assign to this
   * session. Added in cluster version 6.
   */
  readonly window?: number;
  /**
   * The positions of a shared subscription's messages that this connection has started to deliver. The
   * session's other assigned messages are returned for reassignment. Added in cluster version 6.
   */
  readonly begun?: readonly number[];
}

/**
 * The unacknowledged deliveries from one source up to position `through`. All other deliveries up to there
 * are complete. For a shared subscription, it lists only QoS 2 deliveries, and `through` is 0.
 */
export interface InflightTable {
  readonly through: number;
  readonly exchanges: readonly OpenExchange[];
}

/** An unfinished QoS 1 or 2 delivery to a client, with everything that another node needs to resume it. */
export interface OpenExchange {
  readonly source: number;
  readonly position: number;
  readonly packetId: number;
  readonly qos: 1 | 2;
  /**
   * The Subscription Identifier that this copy of the message carries: 0 for none, or `null` for the
   * identifiers of all matching subscriptions.
   */
  readonly subscriptionId: number | null;
  /** Whether the client has sent PUBREC. */
  readonly received: boolean;
}

/**
 * Reports the batched acknowledgements of one node's clients. Entries from connections that have since been
 * replaced are ignored.
 */
export interface ProgressCommand {
  readonly kind: "progress";
  readonly entries: readonly SessionProgress[];
}

/** Announces that the submitting node has started, so any connections from its earlier runs are closed. */
export interface NodeUpCommand {
  readonly kind: "node-up";
  /**
   * The `host:port` at which the node accepts MQTT clients, used for the Server Reference property, or "" if
   * it advertises none.
   */
  readonly mqtt: string;
}

/**
 * Declares a node dead after a long silence, and treats its connections as lost. The node counts as up again
 * once it submits another command.
 */
export interface NodeDownCommand {
  readonly kind: "node-down";
  readonly node: string;
  readonly incarnation: number;
}

/**
 * Registers an edge node and assigns it an incarnation, unless it is already registered. A `node-down`
 * command unregisters it. Added in cluster version 6.
 */
export interface AdmitEdgeCommand {
  readonly kind: "admit-edge";
  readonly name: string;
}

export type SessionCommand =
  | OpenSessionCommand
  | CloseSessionCommand
  | DisplaceSessionCommand
  | SubscribeCommand
  | UnsubscribeCommand
  | ReleaseCommand
  | ProgressCommand
  | NodeUpCommand
  | NodeDownCommand
  | AdmitEdgeCommand;
