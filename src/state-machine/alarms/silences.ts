/**
 * Helps to prevent false alarms while publishes are rejected for lack of disk space. It finds the topics
 * whose "no message received" alarm timer should be restarted.
 */
import type { AlarmRule, Watch } from "./alarm-rule.js";
import type { AlarmsView } from "./alarms.js";

/**
 * The fraction of a "no message received" alarm timer that must have elapsed before the timer is restarted.
 * Such restarts prevent false alarms while a full disk rejects publishes. Every node must restart the same
 * timers, so the value must not change.
 */
export const RESTART_AFTER_RATIO = 0.1;

export function silenceRules(alarms: AlarmsView): readonly AlarmRule[] {
  return [...alarms.all()].filter(({ settings }) => settings.when === "");
}

/**
 * Yields the topics whose no-message alarm timer should be restarted because publishes to them are being
 * rejected. Only topics created by `users` are considered, or all topics if the list is empty. Timers that
 * have barely started are skipped.
 */
export function* silencesOf(alarms: AlarmsView, users: readonly string[]): Generator<Watch, void> {
  const named = new Set(users);
  for (const { watches, settings } of silenceRules(alarms)) {
    for (const watch of watches.values()) {
      if (watch.phase !== "waiting" || (named.size > 0 && !named.has(watch.user))) continue;
      if (alarms.waitedMs(watch) > RESTART_AFTER_RATIO * settings.forMs) yield watch;
    }
  }
}
