/** Defines the command that manages schemas, and the mark of a command that breaks one. Added in cluster version 12. */
import { DEAD_TOPIC_OF_SCHEMAS } from "../../base/topic-names/topic-name.ts";

/** The JSON Schema for the payloads of the topics that match a filter. */
export interface TopicSchema {
  readonly filter: string;
  /** The schema as JSON. The state machine stores this text, and never interprets it. */
  readonly text: string;
}

/** Removes and sets schemas atomically. A schema replaces the one with the same filter. */
export interface ChangeSchemasCommand {
  readonly kind: "change-schemas";
  readonly set: readonly TopicSchema[];
  readonly remove: readonly string[];
}

/**
 * A node's finding that a command has a payload which does not match its schema, or that cannot be stored for another
 * reason. The command still goes through the log, where it stores no message. So a refusal keeps its order with
 * changes of the schemas, and the retry of a message that was stored earlier is still recognized.
 */
export interface Violation {
  /** The topic whose schema is broken. For any other reason, it is `$dead/$schema`, which cannot have a schema. */
  readonly topic: string;
  /** Says what is wrong, and for a schema with which field. */
  readonly reason: string;
  /** Whether the command's messages become dead letters, because their publisher cannot be told. */
  readonly isDeadLettered: boolean;
  /** The name of the bridge that received the message, or "" if a client published it. */
  readonly bridge: string;
}

/** Returns the mark of a write that becomes a dead letter for another reason than a schema. */
export function refusalMark(reason: string, bridge = ""): Violation {
  return { topic: DEAD_TOPIC_OF_SCHEMAS, reason, isDeadLettered: true, bridge };
}

/** A command that writes messages, as the state machine gets it. */
export interface Checked {
  readonly violation?: Violation | undefined;
}
