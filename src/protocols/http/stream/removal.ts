/**
 * Determines whether retention has deleted messages that an `?until=end` event stream should deliver. Such a
 * stream runs until a message flagged as final, so its client could otherwise wait forever for one that no
 * longer exists.
 */
import type { NodeBroker } from "../../../replica/broker.ts";
import type { FilterSet } from "../../../topics/filter-set.ts";

/**
 * How many of the messages that an event stream should deliver have been deleted by retention. "all" is
 * reported only for a stream of a single topic that has no messages left.
 */
export type Removal = "none" | "some" | "all";

/**
 * Returns whether retention has deleted none, some or all of the messages that match `filters` and come after
 * position `after`.
 *
 * Use it to confirm a subscription's `gap` callback, which reports that messages may be missing. Once very
 * many topics have been removed, that callback can fire for a new topic that has lost nothing. This function
 * reports only deletions that definitely happened.
 */
export function removalOf(
  broker: Pick<NodeBroker, "topics" | "messages">,
  filters: FilterSet,
  after: number,
): Removal {
  // Find the position of the newest matching message that retention has deleted, or 0 if there is none.
  // Retention deletes oldest first, so if that is the topic's last message, the topic is empty.
  //
  // Messages lost to disk corruption are deliberately not counted, because older messages may have survived
  // them.
  const through = broker.messages.trimmedThrough(filters, after, after);
  if (through === 0) return "none";
  const { exactTopic } = filters;
  return exactTopic !== null && (broker.topics.get(exactTopic)?.newestPosition ?? 0) <= through
    ? "all"
    : "some";
}
