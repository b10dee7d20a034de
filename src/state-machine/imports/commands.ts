/** Defines the command that imports historical readings. */
import type { PublishCommand } from "../topics/commands.ts";

/**
 * Stores imported readings for `topic`. They go into a hidden topic, so that no subscriber receives them. See
 * base/topic-names/imported-topic.ts.
 */
export interface ImportCommand extends Pick<PublishCommand, "topic" | "autoCreate" | "messages"> {
  readonly kind: "import";
  /**
   * The position of the topic's newest imported reading when the node checked for duplicates, or 0 if there
   * was none. The command fails with `precondition_failed` if that has changed.
   */
  readonly after: number;
}
