/** Finds the message that holds a topic's current value. */
import { SEARCHED_MESSAGES_MAX, takenAtMs, withoutLate } from "../../../base/readings/reading-order.ts";
import type { NodeBroker, TopicView } from "../../../replica/broker.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import { readingTimesOf } from "../../../state-machine/reading-times.ts";
import { FilterSet } from "../../../topics/filter-set.ts";

/** The approximate number of payload bytes that are searched for a topic's current reading. */
const SEARCHED_BYTES_MAX = 64 * 1_024;

/**
 * Returns `last`, the topic's last message, unless it is a late reading. In that case, it returns the newest
 * reading among the messages shortly before it.
 */
export async function currentReading(
  { messages, state }: Pick<NodeBroker, "messages" | "state">,
  topic: TopicView,
  last: StoredMessage,
): Promise<StoredMessage> {
  const times = readingTimesOf(last, state.calendar);
  if (takenAtMs(times) === times.storedMs) return last;
  const count = Math.min(SEARCHED_MESSAGES_MAX, Math.ceil(SEARCHED_BYTES_MAX / last.payload.length));
  const through = last.position - 1;
  const filters = new FilterSet([{ filter: topic.name, qos: 0 }]);
  const after = await messages.startOfHistory(filters, { last: count, sinceMs: 0, through });
  const earlier = (await messages.history(topic, after, count, through)).messages;
  return withoutLate([...earlier, last], (message) => readingTimesOf(message, state.calendar)).at(-1) ?? last;
}
