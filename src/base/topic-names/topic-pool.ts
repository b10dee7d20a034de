/**
 * Determines how the topics with reserved names are counted and listed. System topics have their own limit,
 * so that they cannot use up the topics available to devices.
 */
import { isImportedTopic } from "./imported-topic.ts";
import { ALARMS_PREFIX, CLIENTS_PREFIX, DEAD_PREFIX, isPinsTopic } from "./topic-name.ts";

/**
 * A category of topics with its own `--max-topics` limit. "systemTopics" are those under `$clients/` and
 * `$pins/`.
 */
export type TopicPool = "topics" | "systemTopics";

/** Describes the system topics to users. */
export const SYSTEM_TOPICS = "topics under $clients/ and $pins/";

/**
 * Returns the limit that a topic counts against: the one on ordinary topics or the one on system topics.
 *
 * Returns `null` for alarm and dead-letter topics, because creating those must never fail. They still cannot
 * grow without bound: alarm rules reserve memory for their topics, and dead-letter topics belong to
 * consumers, whose number is limited. It also returns `null` for the companion topics with imported readings,
 * since each belongs to a topic that is counted.
 */
export function topicPoolOf(name: string): TopicPool | null {
  if (!name.startsWith("$")) return "topics";
  if (name.startsWith(ALARMS_PREFIX) || name.startsWith(DEAD_PREFIX) || isImportedTopic(name)) return null;
  return name.startsWith(CLIENTS_PREFIX) || isPinsTopic(name) ? "systemTopics" : "topics";
}

/** Returns whether listings include a topic. Imported readings are shown as a part of their topic instead. */
export function isListedTopic(name: string): boolean {
  return !isImportedTopic(name);
}
