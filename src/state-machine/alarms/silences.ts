/**
 * Helps to prevent false alarms while publishes are rejected for lack of disk space. It finds the topics
 * whose "no message received" alarm timer should be restarted.
 */
import type { AlarmRule, Watch } from "./alarm-rule.ts";
import type { AlarmsView } from "./alarms.ts";

/**
 * While a full disk rejects publishes, the timers of "no message received" alarms are restarted to prevent
 * false alarms. Timers that have barely begun are left alone: with 0.1, a 10-minute timer is restarted only
 * after its first minute.
 *
 * Do not change the value, because nodes of different releases must restart the same timers.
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
