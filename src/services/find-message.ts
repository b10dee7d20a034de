/** Finds a message to trace or inspect. Unlike other reads, these include a message that has expired. */
import { ALARMS_PREFIX, CLIENTS_PREFIX, DEAD_PREFIX } from "../base/topic-names/topic-name.ts";
import type { NodeBroker } from "../replica/broker.ts";
import type { StoredMessage } from "../state-machine/message.ts";
import { FilterSet } from "../topics/filter-set.ts";

/** The filter `#` does not match the topics that begin with `$`. */
const ALL_TOPICS = new FilterSet(
  ["", ALARMS_PREFIX, CLIENTS_PREFIX, DEAD_PREFIX].map((prefix) => ({ filter: `${prefix}#`, qos: 0 })),
);

function filtersOf(topic: string): FilterSet {
  return new FilterSet([{ filter: topic, qos: 0 }]);
}

/** Returns the message at `position`, if it is still stored. With `topic`, it may also be its retained message. */
export async function messageAt(
  { messages }: Pick<NodeBroker, "messages">,
  position: number,
  topic?: string,
): Promise<StoredMessage | undefined> {
  if (topic === undefined) return messages.matchAt(ALL_TOPICS, position);
  const stored = await messages.matchAt(filtersOf(topic), position);
  return stored ?? messages.retained(topic, true).find((retained) => retained.position === position);
}

/** Returns a topic's newest stored or retained message with a position up to `through`. */
export async function newestMessage(
  { messages }: Pick<NodeBroker, "messages">,
  topic: string,
  through: number,
): Promise<StoredMessage | undefined> {
  const filters = filtersOf(topic);
  const after = await messages.startOfHistory(filters, { last: 1, sinceMs: 0, through, nowMs: 0 });
  const page = after < through ? await messages.matching(filters, after, 1, through, true) : undefined;
  return page?.messages[0] ?? messages.retained(topic, true).find(({ position }) => position <= through);
}
