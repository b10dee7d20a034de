/** Gives a webhook the alarms that are raised when it begins to read their topics. Added in cluster version 12. */
import { ALARMS_PREFIX } from "../../../base/topic-names/topic-name.ts";
import type { StoredMessage } from "../../message.ts";
import { RAISED_ALARMS_SINCE } from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import type { ConsumerSettings } from "../commands.ts";
import { matchesAny, NO_FILTERS } from "../consumer-permissions.ts";
import type { ConsumerState } from "../consumer-state.ts";
import { isBridgeDestination } from "../consumer-view.ts";

function alarmFiltersOf(settings: ConsumerSettings | undefined): readonly string[] {
  if (settings === undefined || settings.destination === "" || isBridgeDestination(settings.destination))
    return NO_FILTERS;
  return settings.filters.filter((filter) => filter.startsWith(ALARMS_PREFIX));
}

/** Returns the messages of the raised alarms that a webhook with the settings `after` sends, but `before` did not. */
export function newlyCoveredAlarms(
  { clusterVersion, retained, timeMs }: Pick<State, "clusterVersion" | "retained" | "timeMs">,
  before: ConsumerSettings | undefined,
  after: ConsumerSettings,
): StoredMessage[] {
  const known = alarmFiltersOf(before);
  const added = alarmFiltersOf(after).filter((filter) => !known.includes(filter));
  if (clusterVersion < RAISED_ALARMS_SINCE || added.length === 0) return [];
  // An alarm's message is retained while the alarm is raised.
  return retained.matching(added, timeMs).filter(({ topic }) => !matchesAny(known, topic.name));
}

/** Adds a job for each of `alarms` that the consumer would not deliver anyway. */
export function queueAlarms(consumer: ConsumerState, alarms: readonly StoredMessage[]): void {
  if (alarms.length === 0) return;
  const unreadAfter = consumer.backlog?.after ?? Number.POSITIVE_INFINITY;
  const queued = new Set(Array.from(consumer.table.all(), ({ position }) => position));
  for (const alarm of alarms)
    if (alarm.position <= unreadAfter && !queued.has(alarm.position) && consumer.reads(alarm.topic.name))
      consumer.addEarlier(alarm);
}
