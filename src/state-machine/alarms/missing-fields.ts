/**
 * Detects a field that has gone missing while its device keeps reporting, as happens when a probe fails.
 * The constants affect replicated state, so changing one requires a new version.
 */
import type { AlarmRule, Watch } from "./alarm-rule.ts";
import type { AlarmStorage } from "./alarm-storage.ts";
import type { AlarmReading } from "./commands.ts";
import { UNAVAILABLE } from "./criteria.ts";
import { FieldHistory } from "./field-history.ts";

/** Discards the field histories of a rule that is edited to watch another field. */
export function resetFields(rule: AlarmRule, storage: AlarmStorage): void {
  rule.missing.clear();
  for (const watch of rule.watches.values()) {
    if (watch.field !== null) storage.touch(watch);
    watch.field = null;
  }
}

/**
 * Records in `watch` whether a reading has a value, and returns the reading to evaluate. For an `is missing`
 * rule, an unreadable message meets the condition if the topic has had a value before.
 */
export function trackField(
  watch: Watch,
  reading: AlarmReading,
  timeMs: number,
  storage: AlarmStorage,
): AlarmReading {
  const { verdict, value } = reading;
  if (verdict === "none") return reading;
  if (watch.rule.criteria.detectsMissing) {
    if (verdict === "unreadable") return watch.field === null ? reading : { verdict: "holds", value };
    if (watch.field === null) storage.touch(watch);
    watch.field ??= new FieldHistory();
    return reading;
  }
  const hasValue = verdict === "holds" || (verdict !== "unreadable" && !UNAVAILABLE.test(value));
  if (watch.field === null) {
    if (!hasValue) return reading;
    watch.field = new FieldHistory();
    // Messages without the field came before its first value, so they count as a gap.
    if (watch.isUnreadable) watch.field.addGap(timeMs, false);
  }
  if (hasValue ? watch.field.addValue() : watch.field.addGap(timeMs, value !== "")) {
    watch.rule.indexMissing(watch);
    storage.touch(watch);
  }
  return reading;
}
