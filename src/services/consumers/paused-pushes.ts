/** The startup warning about paused webhooks and bridges. */
import type { Logger } from "../../base/runtime/logger.ts";
import type { Consumer } from "../../state-machine/consumers/consumer-view.ts";

const NAMES_MAX = 20;

/**
 * Logs one warning if any webhook or bridge is paused. A restore or a copied data directory pauses them all,
 * including those that deliver alarms, so no alarm would tell the operator.
 */
export function warnOfPausedPushes(consumers: Iterable<Consumer>, logger: Logger): void {
  const paused = [...consumers].filter(({ isPaused, settings }) => isPaused && settings.destination !== "");
  if (paused.length === 0) return;
  logger.warn(
    { count: paused.length, consumers: paused.slice(0, NAMES_MAX).map(({ name }) => name) },
    "webhooks or bridges are paused, as they are after a restore or a start on a copied data directory: run jangada consumer resume NAME for each that this cluster should use",
  );
}
