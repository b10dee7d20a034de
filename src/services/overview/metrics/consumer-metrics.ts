/**
 * Consumer metrics. They are derived from the replicated state, so all nodes report nearly the same values.
 */

import type { Clock } from "../../../base/runtime/clock.ts";
import type { Metrics } from "../../../base/runtime/metrics.ts";
import { type Consumer, isBridgeDestination } from "../../../state-machine/consumers/consumer-view.ts";
import { CONSUMER_STATES } from "../base/report.ts";
import { stateOf, topConsumers } from "../health/consumers.ts";
import type { StalledConsumers } from "../health/stalled-consumers.ts";
import type { Lags } from "../statistics/lags.ts";

/**
 * The maximum number of consumers for which a node exports individual time series. If there are more,
 * unhealthy consumers and those with the most jobs are chosen.
 */
export const CONSUMERS_IN_METRICS = 200;

type Figure = readonly [name: string, help: string, read: (consumer: Consumer) => number];

const GAUGES: readonly Figure[] = [
  ["open_messages", "Messages that are leased to a worker, or being pushed", ({ open }) => open.size],
  ["dead_messages", "Dead letters that have not been redriven", ({ counts }) => counts.dead],
  [
    "down",
    "1 while the consumer's endpoint or bridge connection is down",
    (it) => Number(stateOf(it) === "down"),
  ],
  ["paused", "1 while the consumer is paused", ({ isPaused }) => Number(isPaused)],
  [
    "unauthorized",
    "1 while the consumer's user may read none of its filters",
    (it) => Number(it.isUnauthorized),
  ],
];

const TOTALS: readonly Figure[] = [
  ["done", "Messages that were acknowledged", ({ counts }) => counts.done],
  ["retried", "Failed delivery attempts that were retried", ({ counts }) => counts.retried],
  ["dead_lettered", "Messages that became dead letters", ({ counts }) => counts.buried],
  [
    "lost",
    "Messages that retention removed while they were waiting for delivery",
    ({ counts }) => counts.lost,
  ],
  ["skipped", "Waiting messages that an operator skipped", ({ counts }) => counts.skipped],
];

const BRIDGE_TOTALS: readonly Figure[] = [
  ["sent", "Messages that a bridge sent and the remote broker acknowledged", ({ counts }) => counts.done],
  ["received", "Messages that a bridge received and stored", ({ counts }) => counts.received],
  ["refused", "Messages that a bridge received but could not store", ({ counts }) => counts.refused],
];

export function registerConsumerMetrics(
  metrics: Metrics,
  all: () => Iterable<Consumer>,
  {
    lags,
    stalled,
  }: {
    lags: Pick<Lags, "ofConsumersForScrapes" | "withheldForScrapes">;
    stalled: Pick<StalledConsumers, "has">;
  },
  clock: Clock,
): void {
  let chosen: readonly Consumer[] | null = null;
  // Cache the chosen consumers for one event loop turn, so that all metrics of a scrape use the same
  // selection.
  const named = (): readonly Consumer[] => {
    if (chosen === null)
      clock.soon(() => {
        chosen = null;
      });
    chosen ??= topConsumers(
      all(),
      CONSUMERS_IN_METRICS,
      ({ size, backlog }) => size + Number(backlog !== null),
    );
    return chosen;
  };
  const rows = (read: Figure[2]) => () => named().map((consumer) => [consumer.name, read(consumer)] as const);
  for (const [name, help, read] of GAUGES) metrics.gauges(`consumer_${name}`, help, "consumer", rows(read));
  for (const [name, help, read] of TOTALS) metrics.totals(`consumer_${name}`, help, "consumer", rows(read));
  const bridgeRows = (read: Figure[2]) => () =>
    named()
      .filter(({ settings }) => isBridgeDestination(settings.destination))
      .map((bridge) => [bridge.name, read(bridge)] as const);
  metrics.gauges(
    "bridge_connected",
    "1 while a bridge is connected to its remote broker",
    "consumer",
    bridgeRows(({ link }) => Number(link !== null)),
  );
  for (const [name, help, read] of BRIDGE_TOTALS)
    metrics.totals(`bridge_${name}`, help, "consumer", bridgeRows(read));

  metrics.gauges(
    "consumer_stalled",
    "1 while the consumer has the problem consumer_stalled",
    "consumer",
    rows((consumer) => Number(stalled.has(consumer))),
  );
  metrics.gauges(
    "consumer_lag_messages",
    "Messages that a consumer has not finished",
    "consumer",
    async () => {
      const consumers = named();
      const table = await lags.ofConsumersForScrapes();
      // Report how many messages each consumer has yet to finish. If all of them are in its in-memory queue,
      // the queue's `size` is the exact answer. Otherwise use the count in `table`, which includes the
      // messages on disk but may be out of date.
      return consumers.map(({ name, size, backlog, redrive, bookmarks }) => {
        const isAllQueued = backlog === null && redrive === null && bookmarks.size === 0;
        const more = isAllQueued ? 0 : (table.get(name)?.lag ?? 0);
        return [name, Math.max(size, more)] as const;
      });
    },
  );
  metrics.gauges(
    "consumer_withheld_messages",
    "Messages that wait until a consumer's user or workers may read them",
    "consumer",
    async () => {
      const consumers = named();
      const table = await lags.withheldForScrapes();
      return consumers.map(({ name }) => [name, table.get(name)?.lag ?? 0] as const);
    },
  );
  metrics.gauges("consumers", "Consumers in the cluster, by state", "state", () => {
    const counts = new Map<string, number>(CONSUMER_STATES.map((state) => [state, 0]));
    for (const consumer of all()) counts.set(stateOf(consumer), (counts.get(stateOf(consumer)) ?? 0) + 1);
    return counts;
  });
}
