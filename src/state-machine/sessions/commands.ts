/** The commands about sessions, and about the nodes that serve them. */
import type { Login } from "../../base/access/model.js";

/** Outlives its connection for ever: Session Expiry Interval 0xFFFFFFFF (MQTT 5.0, 3.1.2.11.2), Clean Session 0 of 3.1.1. */
export const SESSION_NEVER_EXPIRES = 0xffff_ffff;

/** The message published for a client that goes without a normal DISCONNECT (MQTT 5.0, 3.1.2.5). */
export interface Will {
  readonly topic: string;
  readonly payload: Uint8Array;
  readonly contentType: string;
  readonly qos: 0 | 1 | 2;
  readonly retain: boolean;
  /** As in `OutgoingMessage`. */
  readonly properties: Uint8Array;
  /** Message expiry from the moment it is published, seconds; 0 for never. */
  readonly expirySeconds: number;
  /** Delay after the end of the connection (3.1.3.2.2); an earlier end of the session publishes the will at once. */
  readonly delaySeconds: number;
}

/** A topic filter as a session holds it (MQTT 5.0, 3.8.3). */
export interface SubscriptionOptions {
  /** Without `$share/name/`. */
  readonly filter: string;
  /** Name of the share; "" for a subscription of its own. */
  readonly share: string;
  readonly qos: 0 | 1 | 2;
  readonly noLocal: boolean;
  readonly retainAsPublished: boolean;
  /** 0 send retained messages, 1 only if the subscription is new, 2 never (3.8.3.1). */
  readonly retainHandling: 0 | 1 | 2;
  /** 0 for none. */
  readonly subscriptionId: number;
  /** The parts of the filter that the client may read, where that is not all of it. No command carries it: the machine works it out. */
  readonly within?: readonly string[] | undefined;
}

/**
 * A client connects: takes over the session of its id or makes one (MQTT 5.0, 3.1.2.4). The envelope's origin and incarnation
 * become its owner. The connection before, wherever it is, is displaced; its will is published as 3.1.2.5 says.
 */
export interface OpenSessionCommand {
  readonly kind: "open-session";
  readonly clientId: string;
  /** An existing session is ended first (3.1.2.4). */
  readonly cleanStart: boolean;
  /** How long the session outlives its connection: 0 for not at all, `SESSION_NEVER_EXPIRES`. */
  readonly expirySeconds: number;
  readonly will: Will | null;
  /** Missing at an open node. Since behaviour 4. */
  readonly login?: Login;
  /** The node has no room for another topic under `$clients/`. Since behaviour 6. */
  readonly withoutTopic?: true;
  /** When CONNECT reached its node, by the log's time. It takes over no connection that came after it. Since behaviour 7. */
  readonly arrivedMs?: number;
  /**
   * With `arrivedMs`: the time of its node's last entry. A new leader may go on from an earlier time than that node's clock shows, so a
   * CONNECT that has waited for one takes over no connection that another node has got since.
   */
  readonly seenMs?: number;
}

/**
 * Identifies the connection behind a command. A command with an epoch that is not the session's present one does nothing
 * (`session_displaced`).
 */
export interface OfSession {
  readonly session: number;
  readonly epoch: number;
}

/** The connection has ended. */
export interface CloseSessionCommand extends OfSession {
  readonly kind: "close-session";
  /** False after DISCONNECT with reason 0x00: the will is forgotten (3.1.2.5). */
  readonly withWill: boolean;
  /** From DISCONNECT; `null` keeps the session's interval. */
  readonly expirySeconds: number | null;
  /** The position up to which this connection was sent the live stream, at any QoS; 0 for none. */
  readonly sentThrough: number;
  /** For the message under `$clients/`; given only while the cluster announces clients. Since behaviour 6. */
  readonly reason?: string;
}

/** An operator's command: disconnects the client if it is connected; with `forget` the session ends too. The will is published. */
export interface DisplaceSessionCommand {
  readonly kind: "displace-session";
  readonly clientId: string;
  readonly forget: boolean;
}

/** Adds or replaces subscriptions of a kept session, or shared ones of any session. They match the messages after this command. */
export interface SubscribeCommand extends OfSession {
  readonly kind: "subscribe";
  readonly subscriptions: readonly SubscriptionOptions[];
  /** The unshared subscriptions that are new first get the stored messages after this position. Since behaviour 7. */
  readonly pastAfter?: number;
}

export interface UnsubscribeCommand extends OfSession {
  readonly kind: "unsubscribe";
  readonly filters: readonly { readonly filter: string; readonly share: string }[];
}

/** PUBREL of a kept session: the packet identifier may be used for another message (MQTT 5.0, 4.3.3). */
export interface ReleaseCommand extends OfSession {
  readonly kind: "release";
  readonly packetId: number;
}

/** How far one session has come in one of its sources. `received` and `done` list deliveries of QoS 1 and 2. */
export interface SessionProgress extends OfSession {
  /** 0: the live stream. Else the number of a retained pass or of a share that the session is a member of. */
  readonly source: number;
  /** Everything of the source up to here is dealt with; a pass is over at its `asOf`. 0: no news (and always for a share). */
  readonly through: number;
  /** Highest position sent or passed over, of whatever QoS; 0: no news. */
  readonly sentThrough: number;
  /** Above `through`: PUBREC came (only PUBREL is sent from now on), in any order. */
  readonly received: readonly number[];
  /** Above `through`: PUBACK or PUBCOMP came, or never to be sent. */
  readonly done: readonly number[];
  /** Replaces the in-flight table that the session has of this source. Since behaviour 3. */
  readonly inflight?: InflightTable;
  /** Of a share: how many messages of QoS 1 and 2 the member may hold from now on. Since behaviour 6. */
  readonly window?: number;
  /** Of a share: this connection has open exchanges for these positions only, so the share takes its other messages back. Since behaviour 6. */
  readonly begun?: readonly number[];
}

/** The open exchanges of a source up to a position; every other delivery up to there is done. Of a share: those of QoS 2, and `through` is 0. */
export interface InflightTable {
  readonly through: number;
  readonly exchanges: readonly OpenExchange[];
}

/** An exchange with a client, with all that another node needs to go on with it. */
export interface OpenExchange {
  readonly source: number;
  readonly position: number;
  readonly packetId: number;
  readonly qos: 1 | 2;
  /** The identifier that this copy of the message carries, 0 for none; `null` for those of all subscriptions that match. */
  readonly subscriptionId: number | null;
  /** PUBREC came. */
  readonly received: boolean;
}

/** The collected acknowledgements of one node's clients. Entries of displaced epochs are ignored. */
export interface ProgressCommand {
  readonly kind: "progress";
  readonly entries: readonly SessionProgress[];
}

/** The envelope's origin has started: connections of its earlier incarnations are gone. */
export interface NodeUpCommand {
  readonly kind: "node-up";
  /** `host:port` where its MQTT clients go, for Server Reference; "" when it does not say. */
  readonly mqtt: string;
}

/** The group has not heard of a node for long: its connections count as lost. It may prove otherwise with its next command. */
export interface NodeDownCommand {
  readonly kind: "node-down";
  readonly node: string;
  readonly incarnation: number;
}

/** Gives an edge an incarnation, unless it has one. A `node-down` for an edge forgets it again. Since behaviour 6. */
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
