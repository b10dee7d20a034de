/**
 * Measures an alarm's duration between the own times of readings, so that a device that uploads its backlog in
 * seconds still raises the alarm. Added in cluster version 12.
 */
import type { ReadingTimes } from "../../base/readings/reading-order.ts";
import type { Watch } from "./alarm-rule.ts";
import type { AlarmStorage } from "./alarm-storage.ts";
import type { AlarmReading } from "./commands.ts";
import { recordReading } from "./late-readings.ts";

/**
 * Records an evaluated reading in `watch`. If the readings up to it have all met the condition for the rule's
 * duration, returns when the first was taken, in milliseconds since 1970. Otherwise returns `null`.
 */
export function metSinceMs(
  watch: Watch,
  { verdict }: AlarmReading,
  times: ReadingTimes,
  storage: AlarmStorage,
): number | null {
  if (verdict !== "holds" && verdict !== "ends") return null;
  // An `is missing` rule evaluates late readings too, but their times must not count.
  if (watch.rule.criteria.detectsMissing && recordReading(watch, verdict, times, storage) === "late")
    return null;
  if (watch.phase !== "waiting") return null;
  const { deviceMs, storedMs } = times;
  const isOwnTime = deviceMs !== null && deviceMs <= storedMs;
  const takenMs = isOwnTime ? deviceMs : storedMs;
  const first = watch.firstMet;
  if (first === null || takenMs < first.takenMs) {
    watch.firstMet = { takenMs, isOwnTime };
    storage.touch(watch);
    return null;
  }
  // The time between two arrivals is left to the alarm's timer, which does not count outages.
  if (!isOwnTime && !first.isOwnTime) return null;
  return takenMs - first.takenMs >= watch.rule.settings.forMs ? first.takenMs : null;
}
