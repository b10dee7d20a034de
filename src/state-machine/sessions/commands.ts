/** Defines the commands for MQTT sessions and for the nodes that serve them. */

import type { Identity } from "../../base/access/model.ts";
import type { Drop } from "../drops.ts";
import type { OutgoingMessage } from "../message.ts";

/**
 * The Session Expiry Interval of a session that never expires (MQTT 5.0, 3.1.2.11.2). It also represents
 * Clean Session 0 of MQTT 3.1.1.
 */
export const SESSION_NEVER_EXPIRES = 0xffff_ffff;

/**
 * The last will: a message that is published when a client's connection closes without a normal DISCONNECT
 * (MQTT 5.0, 3.1.2.5).
 */
export interface Will extends Omit<OutgoingMessage, "expiresAtMs"> {
  readonly topic: string;
  /** The Message Expiry Interval, counted from when the will message is published, or 0 for no expiry. */
  readonly expirySeconds: number;
  /**
   * The Will Delay Interval, counted from the end of the connection (MQTT 5.0, 3.1.3.2.2). If the session
   * ends earlier, the will message is published then.
   */
  readonly delaySeconds: number;
  /**
   * Why the message cannot be stored, so that it becomes a dead letter. The state machine takes this from the mark
   * of the command that opens the session, from cluster version 13.
   */
  readonly refusal?: string;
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
  /** The filters of the deny rules that take topics out of `within`. The state machine computes them too. */
  readonly except?: readonly string[] | undefined;
  /**
   * Whether the client asked for the publishers of messages. A command has this flag once, for all of its
   * subscriptions.
   */
  readonly withPublisher?: boolean | undefined;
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
  /** The client's authenticated identity, which is absent if access control is off. */
  readonly identity?: Identity;
  /**
   * If set, no topic under `$clients/` is created for this client's connect and disconnect events. The node
   * sets it when it has no capacity for another topic.
   */
  readonly withoutTopic?: true;
  /**
   * When the CONNECT packet reached its node, on the cluster's replicated clock. A CONNECT that is committed
   * late cannot take the client id over from a connection that arrived after it.
   */
  readonly arrivedMs?: number;
  /**
   * The timestamp of the last log entry that the node had applied when it submitted this CONNECT.
   *
   * A CONNECT may replace only an older connection of the same client. Any connection that was in the log by
   * this time is certainly older, even if a leader change has made the nodes' clocks disagree.
   */
  readonly seenMs?: number;
  /**
   * Set if the client id is still connected to a node that the submitting node cannot reach. `$clients/` then
   * reports the end of that connection as `node_down`, not as a takeover.
   */
  readonly isOwnerUnreachable?: true;
}

/**
 * Identifies the MQTT connection that sent a command. `session` is the session's id, and `epoch` counts that
 * session's connections. If a newer connection has replaced this one, the command fails with
 * `session_displaced`.
 */
export interface OfSession {
  readonly session: number;
  readonly epoch: number;
}

/** The Reason Code and Reason String of a client's DISCONNECT packet (MQTT 5.0, 3.14.2). */
export interface ClientReason {
  readonly reasonCode: number;
  /** It is "" if the packet had none. */
  readonly reasonString: string;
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
   * The stream position of the last message, of any QoS, that was sent on this connection, or 0 if none was.
   * Retained messages and shared subscriptions do not count.
   */
  readonly sentThrough: number;
  /**
   * The disconnect reason for the client's event under `$clients/`. It is set only while those events are
   * enabled.
   */
  readonly reason?: string;
  /** The reason that the client itself gave, if any. Like `reason`, it is set only for `$clients/`. */
  readonly clientReason?: ClientReason;
  /**
   * If set, the disconnect counts only against the shared subscriptions' messages at these stream positions. Added
   * in cluster version 13.
   */
  readonly blamed?: readonly number[];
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
  /** The stream position after which stored messages are first replayed to each new, non-shared subscription. */
  readonly historyAfter?: number;
  /** Whether the subscriptions ask for the publishers of messages. */
  readonly withPublisher?: boolean;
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

/** Gives a connected session a new identity of the same user, after an AUTH packet. Added in cluster version 12. */
export interface ReauthenticateCommand extends OfSession {
  readonly kind: "reauthenticate";
  readonly identity: Identity;
}

/**
 * Reports which messages an MQTT client has been sent and has acknowledged. One report covers either its
 * ordinary subscriptions, the retained messages for one SUBSCRIBE, or one shared subscription. `received` and
 * `done` list QoS 1 and 2 deliveries.
 */
export interface SessionProgress extends OfSession {
  /**
   * Says which of the session's messages are being acknowledged:
   *
   * - 0: those from its ordinary subscriptions.
   * - The id of a shared subscription: those from that subscription.
   * - The id of a `RetainedPass`: the retained messages that were sent in response to one SUBSCRIBE.
   */
  readonly source: number;
  /**
   * A cumulative acknowledgement: all messages up to this stream position are delivered. It is 0 if there is
   * nothing new to report, and always 0 for a shared subscription.
   *
   * To acknowledge all retained messages of a SUBSCRIBE, pass the position that the stream had when the
   * client subscribed.
   */
  readonly through: number;
  /**
   * The stream position of the newest message, of any QoS, that the node has sent to the client or skipped.
   * It is 0 if it has not advanced since the node last reported it.
   */
  readonly sentThrough: number;
  /**
   * The stream positions of the QoS 2 messages for which the client has sent PUBREC, in the order of the
   * PUBRECs. Only PUBREL is resent for them. Positions that the cumulative acknowledgement `through` covers
   * are left out.
   */
  readonly received: readonly number[];
  /**
   * The stream positions of the messages that the client has acknowledged with PUBACK or PUBCOMP, or that
   * will never be sent. Positions that the cumulative acknowledgement `through` covers are left out.
   */
  readonly done: readonly number[];
  /**
   * The messages that were sent to the client and are not fully acknowledged, with their packet identifiers.
   * It is a complete list for the subscriptions that this report covers, and replaces the previous one.
   */
  readonly inflight?: InflightTable;
  /**
   * The new limit on unacknowledged QoS 1 and 2 messages that a shared subscription may assign to this
   * session.
   */
  readonly window?: number;
  /**
   * The stream positions of the shared subscription messages that the session has begun to send to its
   * client. If this field is present, the session keeps those, and returns its unsent messages so that other
   * subscribers can get them.
   */
  readonly begun?: readonly number[];
  /**
   * The QoS 1 and 2 messages that were dropped instead of acknowledged. A drop must be reported no later than
   * the progress that passes it.
   */
  readonly drops?: readonly Drop[];
  /**
   * The messages of a shared subscription that must become dead letters, for example because the client has
   * refused them. Each must be reported no later than its end in `done`. Added in cluster version 12.
   */
  readonly setAside?: readonly Refusal[];
}

/** A message that a client did not accept. `reason` is stored in its dead letter. */
export interface Refusal {
  readonly position: number;
  readonly reason: string;
}

/**
 * Lists the messages that an MQTT client has not fully acknowledged, up to stream position `through`. For
 * example, if `through` is 10 and only message 7 is listed, the rest of the first 10 are delivered. For a
 * shared subscription, only QoS 2 messages are listed, and `through` is 0.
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
   * The Subscription Identifier to send in this PUBLISH packet. 0 means that the packet has none. `null`
   * means that it has the identifiers of all the client's subscriptions that match the topic.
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
 * Declares a node dead after a long silence, and treats its connections as lost. A Raft member counts as up
 * again once it submits another command. An edge node must register again.
 */
export interface NodeDownCommand {
  readonly kind: "node-down";
  readonly node: string;
  readonly incarnation: number;
}

/**
 * Registers an edge node, which serves clients but is not a Raft member, unless it is already registered. The
 * node gets a unique number that distinguishes this run from its earlier ones. A `node-down` command
 * unregisters it.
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
  | ReauthenticateCommand
  | ProgressCommand
  | NodeUpCommand
  | NodeDownCommand
  | AdmitEdgeCommand;

/** A command whose optional fields are still being assigned, which is faster than spreading them in. */
export type Draft<Command> = { -readonly [Field in keyof Command]: Command[Field] };
