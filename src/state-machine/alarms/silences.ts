/** Finds the silences that may only be the result of refused writes. */
import type { AlarmRule, Watch } from "./alarm-rule.js";
import type { AlarmsView } from "./alarms.js";

/**
 * A wait is restarted only after this fraction of it has passed. This decides results, so it cannot change.
 */
export const RESTART_AFTER_RATIO = 0.1;

export function silenceRules(alarms: AlarmsView): readonly AlarmRule[] {
  return [...alarms.all()].filter(({ settings }) => settings.when === "");
}

/** The watches that a `RestartSilencesCommand` with these users restarts. */
export function* silencesOf(alarms: AlarmsView, users: readonly string[]): Generator<Watch, void> {
  const named = new Set(users);
  for (const { watches, settings } of silenceRules(alarms)) {
    for (const watch of watches.values()) {
      if (watch.phase !== "waiting" || (named.size > 0 && !named.has(watch.user))) continue;
      if (alarms.waitedMs(watch) > RESTART_AFTER_RATIO * settings.forMs) yield watch;
    }
  }
}
