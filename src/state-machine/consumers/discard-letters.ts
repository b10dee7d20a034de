/** Discarding all of a consumer's dead letters. */
import { consumerOfDeadTopic } from "../../base/topic-names/topic-name.js";
import type { ConsumerState } from "./consumer-state.js";
import type { Consumers } from "./consumers.js";

/** Deleting the topic of a consumer's dead letters discards them. Returns false if the topic has to stay for redriven jobs. */
export function forgetDeadLetters(consumers: Consumers, topic: string, head: number): boolean {
  const consumer = consumers.byName(consumerOfDeadTopic(topic) ?? "");
  if (consumer === undefined) return true;
  const { letters } = consumer;
  consumers.touch(consumer);
  discardLetters(consumer, head);
  letters.isDoomed = consumer.setsAside && consumer.needsLetters;
  if (!letters.isDoomed) letters.advance(head);
  return !letters.isDoomed;
}

/** Those that were redriven before stay. */
export function discardLetters({ counts, letters }: ConsumerState, head: number): void {
  letters.settle({ after: 0, through: head });
  counts.dead = 0;
}
