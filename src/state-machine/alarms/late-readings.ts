/** Keeps late readings from raising or clearing an alarm. */
import { ReadingOrder, type ReadingTimes } from "../../base/readings/reading-order.ts";
import type { Watch } from "./alarm-rule.ts";
import type { AlarmStorage } from "./alarm-storage.ts";
import type { AlarmReading } from "./commands.ts";

/**
 * How often the time of the newest reading is saved for a device that sends no timestamps and has no alarm.
 * Saving it for every reading would add a state write to each. If such a device later sends a backlog with
 * timestamps, readings that are late by less than this may be taken for current ones.
 */
const RECORD_INTERVAL_MS = 600_000;

/**
 * How long a late reading that meets an alarm's condition waits for another reading before it is evaluated.
 * It may be the only message of a leak sensor whose clock was set back, which looks just like a buffered
 * reading. The time exceeds the common reporting interval of five minutes.
 */
export const UNCONFIRMED_MS = 360_000;

/**
 * The age below which a late reading can still raise an alarm. Sensors that share a topic have clocks that
 * differ by seconds, so all readings of the slower one may be late.
 */
const RECENT_MS = 60_000;

/** Returns whether a reading was taken so shortly before it was stored that it can raise an alarm. */
export function isRecent({ deviceMs, storedMs }: ReadingTimes): boolean {
  return deviceMs === null || storedMs - deviceMs < RECENT_MS;
}

/**
 * How a reading relates to the earlier ones. "set-back" is a current reading which shows that the device's
 * clock was set back. "unordered" is a reading whose time does not matter.
 */
type Timeliness = "current" | "late" | "set-back" | "unordered";

/** Records the time of a reading in `watch`, and classifies the reading. */
export function orderReading(
  watch: Watch,
  { verdict }: AlarmReading,
  times: ReadingTimes,
  storage: AlarmStorage,
): Timeliness {
  // A message without a value, such as a battery report, does not make earlier readings obsolete. Rules
  // for silence and missing fields return here too, because they watch only what arrives.
  if (verdict === "none" || verdict === "unreadable" || watch.rule.criteria.detectsMissing)
    return "unordered";
  return recordReading(watch, verdict, times, storage);
}

/** Returns whether a reading without a usable value is older than a value that the rule has evaluated. */
export function isSuperseded({ order }: Watch, times: ReadingTimes): boolean {
  return order !== null && !isRecent(times) && (times.deviceMs ?? times.storedMs) < order.newestMs;
}

/** Does what `orderReading` does, for a reading whose time matters. */
export function recordReading(
  watch: Watch,
  verdict: AlarmReading["verdict"],
  times: ReadingTimes,
  storage: AlarmStorage,
): Timeliness {
  watch.order ??= new ReadingOrder();
  const { order } = watch;
  const staysNormal = watch.phase === "normal" && verdict !== "holds";
  const hasTimestamps = order.hasTimestamps || times.deviceMs !== null;
  const isRecorded = order.newestMs > 0 && Math.abs(times.storedMs - order.newestMs) < RECORD_INTERVAL_MS;
  if (staysNormal && !hasTimestamps && isRecorded) return "current";
  storage.touch(watch);
  const newestMs = Math.min(order.newestMs, times.storedMs);
  if (!order.accept(times)) return "late";
  return order.newestMs < newestMs ? "set-back" : "current";
}
