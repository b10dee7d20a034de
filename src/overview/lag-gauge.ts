/** The highest lags as a metric. A scrape starts the count, and gets the previous result if that takes long. */
import type { Clock } from "../runtime/clock.js";
import type { Metrics } from "../runtime/metrics.js";
import type { Lags, LagTable } from "./lags.js";
import { highest, rationed } from "./pacing.js";

/** Scrapes never end, so they get about a hundredth of the node's time. */
const REST_FACTOR = 100;
const PATIENCE_MS = 50;

export function registerLagGauge(metrics: Metrics, lags: Lags, clock: Clock): void {
  const worst = (table: LagTable): number => highest(table.values(), 1, ({ lag }) => lag)[0]?.lag ?? 0;
  let latest = {};
  const count = rationed(clock, REST_FACTOR, async () => {
    latest = {
      connection: worst(await lags.ofConnections()),
      session: worst(await lags.ofOfflineSessions()),
      share: worst(lags.ofShares()),
    };
  });
  const help = "The highest lag of this node's connections, of offline sessions and of shares";
  metrics.gauges("lag_messages", help, "reader", async () => {
    await new Promise<void>((resolve) => {
      const cancel = clock.after(PATIENCE_MS, resolve);
      // A failed read of the store must not cost the scrape its other metrics.
      void count().then(resolve, resolve).finally(cancel);
    });
    return Object.entries<number>(latest);
  });
}
