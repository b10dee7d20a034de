/** The commands about topics and their messages. */

/** A message as its publisher gives it. Times are milliseconds since 1970. */
export interface OutgoingMessage {
  /** The payload, byte for byte. */
  readonly payload: Uint8Array;
  /** Media type, "" when the publisher gave none. */
  readonly contentType: string;
  /** QoS that subscribers see at most. */
  readonly qos: 0 | 1 | 2;
  /** Becomes the topic's retained message; an empty payload deletes it (MQTT 3.1.1, 3.3.1.3). */
  readonly retain: boolean;
  /** Not delivered at or after this time; 0 for never. */
  readonly expiresAtMs: number;
  /**
   * The MQTT 5 properties that travel with a message, as they stand in a packet (MQTT 5.0, 2.2.2) without their length: payload format
   * indicator, response topic, correlation data, user properties in their order. Content type and expiry have fields of their own. Empty for none.
   */
  readonly properties: Uint8Array;
}

export const NO_PROPERTIES: Uint8Array = new Uint8Array(0);

/** How long a topic keeps its messages; a missing field means the node's default. 0 bytes or ms is not allowed. */
export interface Retention {
  readonly ageMs?: number | undefined;
  readonly bytes?: number | undefined;
}

/** Appends messages to a topic, all of them or none. */
export interface PublishCommand {
  readonly kind: "publish";
  readonly topic: string;
  /** At least one. */
  readonly messages: readonly OutgoingMessage[];
  /** Whether a missing topic is made. */
  readonly autoCreate: boolean;
  /** With a key, a repeat of the same request gives the first answer. `digest` is a hash of the request (hex). */
  readonly idempotency: { readonly key: string; readonly digest: string } | null;
  /** Number of the session that publishes, for No Local (MQTT 5.0, 3.8.3.1); 0 without a session. */
  readonly publisher: number;
  /** Of the connection that publishes, so that it cannot overtake a later one. Only an envelope with a deadline carries it. */
  readonly epoch?: number | undefined;
  /**
   * QoS 2 of a kept session: appended unless the session has this packet identifier already, which is then remembered until
   * `release` (MQTT 5.0, 4.3.3, method B). Refused (`session_displaced`) when `epoch` is not the session's present one. `null` for all else.
   */
  readonly receipt: { readonly epoch: number; readonly packetId: number } | null;
}

export interface CreateTopicCommand {
  readonly kind: "create-topic";
  readonly topic: string;
  readonly retention: Retention;
  /** True: an existing topic is fine and stays as it is. Nodes of the first release say it for a subscription. */
  readonly ifMissing: boolean;
}

/** Replaces the given retention fields; `null` goes back to the node's default. */
export interface UpdateTopicCommand {
  readonly kind: "update-topic";
  readonly topic: string;
  readonly retention: {
    readonly ageMs?: number | null | undefined;
    readonly bytes?: number | null | undefined;
  };
}

export interface DeleteTopicCommand {
  readonly kind: "delete-topic";
  /**
   * If no such topic exists, the command fails, but still erases the dead letters that came from an ended topic of
   * this name. A prefix followed by `ANY_SUFFIX` does that for all names with the prefix.
   */
  readonly topic: string;
}

/** A topic that a publish made, and the position of its newest message. */
export interface EmptyTopic {
  readonly id: number;
  readonly newestPosition: number;
}

/** Ends topics whose messages are all gone, unless a topic has other state left or has got a message since. */
export interface EndTopicsCommand {
  readonly kind: "end-topics";
  readonly topics: readonly EmptyTopic[];
}

export type TopicCommand =
  | PublishCommand
  | CreateTopicCommand
  | UpdateTopicCommand
  | DeleteTopicCommand
  | EndTopicsCommand;
