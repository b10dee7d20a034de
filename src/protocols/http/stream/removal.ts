/**
 * Determines whether retention has removed messages of a stream with `until=end`. Its client could otherwise
 * wait forever for an end message that has been removed.
 */
import type { NodeBroker } from "../../../replica/broker.js";
import type { FilterSet } from "../../../topics/filter-set.js";

/**
 * How many of a stream's messages retention has removed. "all" applies only to a single-topic stream with no
 * messages left.
 */
export type Removal = "none" | "some" | "all";

/**
 * Returns whether retention has removed none, some or all of the matching messages after position `after`.
 * Only definite losses count. A subscription's gap notification is less precise: once very many topics have
 * been removed, it also occurs for a new topic that has no messages yet.
 */
export function removalOf(
  broker: Pick<NodeBroker, "topics" | "messages">,
  filters: FilterSet,
  after: number,
): Removal {
  // Ignore messages lost to corruption, because intact messages may precede them.
  const through = broker.messages.trimmedThrough(filters, after, after);
  if (through === 0) return "none";
  const { exactTopic } = filters;
  return exactTopic !== null && (broker.topics.get(exactTopic)?.newestPosition ?? 0) <= through
    ? "all"
    : "some";
}
