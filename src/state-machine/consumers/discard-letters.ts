/** Discards all dead letters of a consumer. */
import { consumerOfDeadTopic } from "../../base/topic-names/topic-name.ts";
import { discardLetters } from "../dead-letters/steering.ts";
import type { Consumers } from "./consumers.ts";

/**
 * Prepares the deletion of `topic`: if it is a consumer's dead-letter topic, the dead letters are discarded.
 * Returns false if the deletion must wait, because some of them are still being redelivered from that topic.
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
