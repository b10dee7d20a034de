/** What retention has removed of a stream with `until=end`, whose reader would otherwise wait for an end that is long past. */
import type { Broker } from "../../../replica/broker.js";
import type { FilterSet } from "../../../topics/filter-set.js";

/** "all": the stream has one topic, and no message of it is left. */
export type Removal = "none" | "some" | "all";

/**
 * Of the messages after a position. Unlike a subscription's gap, this counts only certain losses: once very many topics have ended,
 * that gap also comes for a new topic, whose first message is still to be published.
 */
export function removalOf(
  broker: Pick<Broker, "topics" | "messages">,
  filters: FilterSet,
  after: number,
): Removal {
  // Damaged messages are left out, because sound ones may lie before them.
  const through = broker.messages.trimmedThrough(filters, after, after);
  if (through === 0) return "none";
  const { exactTopic } = filters;
  return exactTopic !== null && (broker.topics.get(exactTopic)?.newestPosition ?? 0) <= through
    ? "all"
    : "some";
}
