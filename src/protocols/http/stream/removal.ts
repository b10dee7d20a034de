/**
 * Determines whether retention has deleted messages that an `?until=end` event stream should deliver. Such a
 * stream runs until a message flagged as final, so its client could otherwise wait forever for one that no
 * longer exists.
 */
import type { NodeBroker } from "../../../replica/broker.js";
import type { FilterSet } from "../../../topics/filter-set.js";

/**
 * How many of the messages that an event stream should deliver have been deleted by retention. "all" is
 * reported only for a stream of a single topic that has no messages left.
 */
export type Removal = "none" | "some" | "all";

/**
 * Returns whether retention has deleted none, some or all of the messages that match `filters` and come after
 * position `after`.
 *
 * Only certain losses count. A subscription's `gap` callback is less reliable: once very many topics have
 * been removed, it is also called for a new topic that never had a message.
 */
export function removalOf(
  broker: Pick<NodeBroker, "topics" | "messages">,
  filters: FilterSet,
  after: number,
): Removal {
  // Find the newest matching position that retention has deleted. Messages lost to disk corruption are left
  // out, because such a loss does not imply that all older messages are gone.
  const through = broker.messages.trimmedThrough(filters, after, after);
  if (through === 0) return "none";
  const { exactTopic } = filters;
  return exactTopic !== null && (broker.topics.get(exactTopic)?.newestPosition ?? 0) <= through
    ? "all"
    : "some";
}
