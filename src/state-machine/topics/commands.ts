/** Defines the commands that publish messages and manage topics. */
import type { OutgoingMessage } from "../message.ts";

export { NO_PROPERTIES } from "../message-properties.ts";

/** A topic's retention limits. An omitted field means the node's default, and 0 is not allowed. */
export interface Retention {
  readonly ageMs?: number | undefined;
  readonly bytes?: number | undefined;
}

/** Atomically appends messages to a topic. */
export interface PublishCommand {
  readonly kind: "publish";
  readonly topic: string;
  /** The messages to append. There must be at least one. */
  readonly messages: readonly OutgoingMessage[];
  /** Whether to create the topic if it does not exist. */
  readonly autoCreate: boolean;
  /**
   * The idempotency key, with which a repeated request returns the original result. `digest` is a hexadecimal
   * hash of the request.
   */
  readonly idempotency: { readonly key: string; readonly digest: string } | null;
  /** Number of the session that publishes, for No Local (MQTT 5.0, 3.8.3.1); 0 without a session. */
  readonly sessionNumber: number;
  /**
   * Says which of the MQTT session's successive connections sent this publish. If the client has since
   * reconnected and published again, this publish is rejected, so that the client's messages stay in order.
   * The field is written to the Raft log only if its batch of commands has a deadline.
   */
  readonly epoch?: number | undefined;
  /**
   * Deduplicates a QoS 2 publish from a persistent session; it is `null` for any other publish. The message
   * is appended only if `packetId` is not in use, and `packetId` then stays in use until the client's PUBREL
   * (MQTT 5.0, 4.3.3, method B). `epoch` identifies the connection. If a newer one has replaced it, the
   * publish fails with `session_displaced`.
   */
  readonly receipt: { readonly epoch: number; readonly packetId: number } | null;
}

export interface CreateTopicCommand {
  readonly kind: "create-topic";
  readonly topic: string;
  readonly retention: Retention;
  /**
   * Whether to succeed without changes if the topic already exists. Nodes of the first release set it when a
   * subscription creates a topic.
   */
  readonly ifMissing: boolean;
}

/** Changes the given retention limits of a topic. `null` resets a limit to the node's default. */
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
   * The name of the topic to delete. What features have stored for the topic is erased too.
   *
   * Copies of messages can outlive their topic, because an empty topic is removed automatically. Since
   * cluster version 9, they are therefore erased even if the topic does not exist, although the command then
   * reports a failure.
   */
  readonly topic: string;
}

/** An auto-created topic to remove, and the position of the last message that it had. */
export interface EmptyTopic {
  readonly id: number;
  readonly newestPosition: number;
}

/**
 * Removes auto-created topics whose messages have all been deleted by retention. A listed topic is kept if it
 * is still in use, for example by a retained message, or has received a message since the list was made.
 */
export interface EndTopicsCommand {
  readonly kind: "end-topics";
  readonly topics: readonly EmptyTopic[];
}

/**
 * Removes idle auto-created topics together with their messages, because topics or memory have run short. A
 * listed topic is kept if it is protected (rules/eviction.ts), or has received a message since the list was made.
 */
export interface EvictTopicsCommand {
  readonly kind: "evict-topics";
  readonly topics: readonly EmptyTopic[];
}

export type TopicCommand =
  | PublishCommand
  | CreateTopicCommand
  | UpdateTopicCommand
  | DeleteTopicCommand
  | EndTopicsCommand
  | EvictTopicsCommand;
