/** Discards all dead letters of a consumer. */
import { consumerOfDeadTopic } from "../../base/topic-names/topic-name.js";
import type { ConsumerState } from "./consumer-state.js";
import type { Consumers } from "./consumers.js";

/**
 * Discards a consumer's dead letters when their topic is being deleted. Returns false if the deletion must
 * wait, because redriven jobs still read from the topic.
 */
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

/** Discards all of a consumer's dead letters, except those that were already redriven. */
export function discardLetters({ counts, letters }: ConsumerState, head: number): void {
  letters.settle({ after: 0, through: head });
  counts.dead = 0;
}
