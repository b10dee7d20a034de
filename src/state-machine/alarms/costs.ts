/** Estimates the memory use of alarms. See footprint.ts. */
import { COSTS, newTopicCost, textCost } from "../footprint.ts";
import { SHOWN_TOPIC_CHARACTERS_MAX } from "./alarm-message.ts";
import type { AlarmSettings } from "./commands.ts";
import { VALUE_CHARACTERS_MAX } from "./criteria.ts";

/**
 * The fixed memory cost of an alarm rule, including its trie entry and its empty map of watched topics. Each
 * topic in that map adds `WATCH_BYTES`.
 */
const RULE_BYTES = 1_200;
export const WATCH_BYTES = 220;

/**
 * Returns the estimated memory of an alarm rule, in bytes. A condition counts as several times the size of
 * its text, because it is also kept in parsed form. A field path such as `a.b.c` is parsed into one array
 * element for every two characters.
 */
export function alarmRuleCost(name: string, { filter, where, when, until }: AlarmSettings): number {
  const conditions = [...where, when, until].reduce((bytes, text) => bytes + 8 * textCost(text), 0);
  return RULE_BYTES + textCost(name) + 2 * textCost(filter) + conditions;
}

/**
 * Returns the bytes of memory that one alarm rule needs to monitor one topic. The broker reserves them as
 * soon as it knows the topic's name. Monitoring may start with any later publish, and that publish must not
 * fail for lack of this memory.
 */
export function watchCost(rule: string, topic: string): number {
  // Also reserve memory for one queued alarm notification per topic. All topics can need one at the same
  // moment: deleting an alarm rule queues a "cleared" notification for each of its raised alarms. Until
  // then, this reserve covers the watch's optional parts, such as its `ReadingOrder`, which `WATCH_BYTES` leaves out.
  const unsent = WATCH_BYTES + payloadBytes(rule, topic);
  return WATCH_BYTES + textCost(topic) + VALUE_CHARACTERS_MAX + unsent + raisedCost(rule, topic);
}

/**
 * Returns the bytes of memory that a raised alarm uses for its topic under `$alarms/` and the retained
 * message there. The payload is counted twice, because a second copy exists while the state is written to
 * disk.
 */
export function raisedCost(rule: string, topic: string): number {
  const retained = COSTS.retained + COSTS.leaf + COSTS.branch + COSTS.buffer;
  return newTopicCost(topic) + rule.length + retained + 2 * payloadBytes(rule, topic);
}

export function unsentCost(payload: string): number {
  return WATCH_BYTES + textCost(payload);
}

function payloadBytes(rule: string, topic: string): number {
  return 200 + rule.length + textCost(topic) + Math.min(topic.length, SHOWN_TOPIC_CHARACTERS_MAX);
}
