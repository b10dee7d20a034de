/** Tracks a watched topic's current value and its unit, or that it has none. Added in cluster version 12. */

import { FieldValue } from "../../base/fields/field-value.ts";
import { isNoValue } from "../../base/readings/no-value.ts";
import { UNUSABLE_VALUES_SINCE } from "../replay-rules.ts";
import type { Watch } from "./alarm-rule.ts";
import type { AlarmStorage } from "./alarm-storage.ts";
import type { AlarmReading } from "./commands.ts";
import { type Criteria, truncatedCopy } from "./criteria.ts";

/** No word for no value is longer, even in quotes and with a line break. */
const WORD_BYTES_MAX = 20;

/** Returns the payload if all of it is a word for no value, such as `unavailable`. Otherwise returns "". */
export function noValueWordOf(payload: Uint8Array, clusterVersion: number): string {
  if (clusterVersion < UNUSABLE_VALUES_SINCE || payload.length > WORD_BYTES_MAX) return "";
  const { text } = new FieldValue(payload, 0, payload.length - Number(payload.at(-1) === 0));
  return text !== null && isNoValue(text) ? text : "";
}

/**
 * Applies the result of `noValueWordOf` to a message's reading. The word stands for every field of the topic, so
 * it also reaches a rule that already watches the topic, but whose `where` conditions it cannot meet.
 */
export function withWord(
  reading: AlarmReading | null,
  word: string,
  { when }: Criteria,
  isWatched: boolean,
): AlarmReading | null {
  if (word === "" || when === null) return reading;
  const lacksField = reading === null ? isWatched : reading.verdict === "unreadable";
  return lacksField ? { verdict: "unreadable", value: word } : reading;
}

/** Records a current reading in the watch of a rule that compares values. */
export function trackValue(watch: Watch, reading: AlarmReading, storage: AlarmStorage): void {
  const { verdict, value } = reading;
  const { unusable, unit } = watch;
  if (verdict === "unreadable" || verdict === "none") {
    // A message without the field, such as a battery report, says nothing about the value.
    if (value === "" || (value === unusable && watch.firstMet === null)) return;
    watch.unusable = truncatedCopy(value);
    watch.firstMet = null;
    storage.touch(watch);
    return;
  }
  watch.unusable = "";
  watch.unit ||= watch.rule.criteria.unitOfReading(reading);
  if (unit !== watch.unit) watch.unit = truncatedCopy(watch.unit);
  const isStillRaised = verdict === "between" && watch.phase === "raised";
  if (isStillRaised) watch.value = truncatedCopy(value);
  if (isStillRaised || unusable !== "" || unit !== watch.unit) storage.touch(watch);
}

/** Discards what a watch knows about its field, when its rule is edited to compare another. */
export function forgetValue(watch: Watch, storage: AlarmStorage): void {
  watch.value = "";
  watch.unusable = "";
  watch.unit = "";
  storage.touch(watch);
}
