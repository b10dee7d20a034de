/** Defines the command that manages schemas, and the mark of a command that breaks one. Added in cluster version 12. */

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
 * A node's finding that a command has a payload which does not match its schema. The command still goes through the
 * log, where it stores no message. So a refusal keeps its order with changes of the schemas, and the retry of a
 * message that was stored earlier is still recognized.
 */
export interface Violation {
  /** The topic of the invalid payload. */
  readonly topic: string;
  /** Names the field and what is wrong with it. */
  readonly reason: string;
  /** Whether the command's messages become dead letters, because their publisher cannot be told. */
  readonly isDeadLettered: boolean;
  /** The name of the bridge that received the message, or "" if a client published it. */
  readonly bridge: string;
}

/** A command that writes messages, as the state machine gets it. */
export interface Checked {
  readonly violation?: Violation | undefined;
}
