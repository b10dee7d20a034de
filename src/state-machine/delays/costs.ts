import { COSTS, INLINE_BYTES_MAX, newTopicCost, textCost } from "../footprint.ts";
import type { DelayRecord } from "./delay-records.ts";

/**
 * The bytes of memory that a repeating publish needs beyond those of a one-time delayed publish. They cover
 * the schedule object, its map entry, one outdated entry in the timer heap, and its entry in the leader's
 * queue of due schedules.
 */
const SCHEDULE_COST = 148;

/** The bytes of memory for the map of users that a key needs once several users have it in one topic. */
export const SHARED_KEY_COST = 190;

/**
 * Returns the estimated memory of a delayed publish, in bytes. If it has the retain flag (`retains`), the
 * estimate includes the overhead of the retained message that it will create.
 */
export function delayCost(
  { topic, key, schedule }: Pick<DelayRecord, "topic" | "key" | "schedule">,
  bodyBytes: number,
  retains: boolean,
): number {
  const body = bodyBytes + (bodyBytes > INLINE_BYTES_MAX ? COSTS.buffer : 0);
  const retained = retains ? COSTS.retained + COSTS.leaf + COSTS.branch : 0;
  const rule =
    schedule !== undefined && "cron" in schedule ? textCost(schedule.cron) + textCost(schedule.zone) : 0;
  const repeats = schedule === undefined ? 0 : SCHEDULE_COST + rule;
  return COSTS.delay + textCost(topic) + textCost(key) + body + retained + repeats;
}

/**
 * Returns the bytes of memory charged once for each topic that has pending delayed publishes, including the
 * topic that they may create.
 */
export function delayedTopicCost(name: string): number {
  return COSTS.delaysOfTopic + newTopicCost(name);
}
