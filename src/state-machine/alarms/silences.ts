/** Finds watched topics that may appear silent only because writes to them were rejected. */
import type { AlarmRule, Watch } from "./alarm-rule.js";
import type { AlarmsView } from "./alarms.js";

/**
 * The fraction of a silence timer that must have elapsed before the timer is restarted. It affects replicated
 * results, so it must not change.
 */
export const RESTART_AFTER_RATIO = 0.1;

export function silenceRules(alarms: AlarmsView): readonly AlarmRule[] {
  return [...alarms.all()].filter(({ settings }) => settings.when === "");
}

/** Yields the watched topics whose silence timer a `RestartSilencesCommand` for these users would restart. */
export function* silencesOf(alarms: AlarmsView, users: readonly string[]): Generator<Watch, void> {
  const named = new Set(users);
  for (const { watches, settings } of silenceRules(alarms)) {
    for (const watch of watches.values()) {
      if (watch.phase !== "waiting" || (named.size > 0 && !named.has(watch.user))) continue;
      if (alarms.waitedMs(watch) > RESTART_AFTER_RATIO * settings.forMs) yield watch;
    }
  }
}
