/** Says against which limit a topic counts, so that the cluster's own topics cannot lock out devices. */
import {
  ALARMS_PREFIX,
  CLIENTS_PREFIX,
  DEAD_PREFIX,
  isPinsTopic,
} from "../../base/topic-names/topic-name.js";

/** Each pool may have `--max-topics` topics. "systemTopics" are those under `$clients/` and `$pins/`. */
export type TopicPool = "topics" | "systemTopics";

/**
 * Returns `null` for the topics of alarms and dead letters, which must never be refused. The memory that
 * alarm rules reserve and the limit of consumers bound their number instead.
 */
export function topicPoolOf(name: string): TopicPool | null {
  if (!name.startsWith("$")) return "topics";
  if (name.startsWith(ALARMS_PREFIX) || name.startsWith(DEAD_PREFIX)) return null;
  return name.startsWith(CLIENTS_PREFIX) || isPinsTopic(name) ? "systemTopics" : "topics";
}
