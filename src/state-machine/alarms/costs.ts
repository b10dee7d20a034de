/** The memory of alarms; see footprint.ts. */
import { COSTS, newTopicCost, textCost } from "../footprint.js";
import { SHOWN_TOPIC_CHARACTERS_MAX } from "./alarm-message.js";
import type { AlarmSettings } from "./commands.js";
import { VALUE_CHARACTERS_MAX } from "./criteria.js";

/** A rule with its place in the trie and its empty table, and each topic in that table. */
const RULE_BYTES = 1_200;
export const WATCH_BYTES = 220;

/** A condition is kept as text, and as a path with up to one step for two characters. */
export function ruleCost(name: string, { filter, where, when, until }: AlarmSettings): number {
  const conditions = [...where, when, until].reduce((bytes, text) => bytes + 8 * textCost(text), 0);
  return RULE_BYTES + textCost(name) + 2 * textCost(filter) + conditions;
}

/** One name under one rule. It counts from when the name is known, since nothing can refuse the message that makes the watch. */
export function watchCost(rule: string, topic: string): number {
  // Removing a rule makes a message for each of its raised alarms at once.
  const unsent = WATCH_BYTES + payloadBytes(rule, topic);
  return WATCH_BYTES + textCost(topic) + VALUE_CHARACTERS_MAX + unsent + raisedCost(rule, topic);
}

/** The part of `watchCost` that is set aside for the topic and the retained message of the alarm. A large body counts twice. */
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
