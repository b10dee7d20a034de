import { COSTS, INLINE_BYTES_MAX, newTopicCost, textCost } from "../footprint.js";

/** Like `willCost`, it includes the retained message that it may become. */
export function delayCost(
  { topic, key }: { readonly topic: string; readonly key: string },
  bodyBytes: number,
  retains: boolean,
): number {
  const body = bodyBytes + (bodyBytes > INLINE_BYTES_MAX ? COSTS.buffer : 0);
  const retained = retains ? COSTS.retained + COSTS.leaf + COSTS.branch : 0;
  return COSTS.delay + textCost(topic) + textCost(key) + body + retained;
}

/** For each name that delayed publishes wait for. It includes the topic that they may make. */
export function delayedTopicCost(name: string): number {
  return COSTS.delaysOfTopic + newTopicCost(name);
}
