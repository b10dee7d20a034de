/**
 * The metrics of what goes wrong in shared subscriptions. They are sums over all groups, because a group's name
 * includes a filter that the reader of the metrics may not be allowed to see.
 */
import type { Metrics } from "../../../base/runtime/metrics.ts";
import type { SharedGroupView } from "../../../state-machine/shared-subscriptions/group-view.ts";
import { stalledWorkers, withheldIn } from "../../shared-subscriptions/group-status.ts";

const GAUGES: readonly (readonly [name: string, help: string, read: (group: SharedGroupView) => number])[] = [
  [
    "shared_dead_messages",
    "Dead letters of shared subscriptions that have not been redriven or discarded",
    ({ outcomes }) => outcomes.dead?.counts.dead ?? 0,
  ],
  [
    "shared_failing_messages",
    "Unfinished messages of shared subscriptions at which workers have repeatedly disconnected",
    ({ outcomes }) => outcomes.suspects.heldBack().length,
  ],
  [
    "shared_withheld_messages",
    "Messages of shared subscriptions that wait because no connected worker may read them",
    withheldIn,
  ],
];

const STALLED_LISTED_MAX = 10;

/** `nowMs` returns the present log time. */
export function registerGroupMetrics(
  metrics: Metrics,
  all: () => Iterable<SharedGroupView>,
  nowMs: () => number,
): void {
  metrics.gauges(
    "shared_worker_stalled_seconds",
    "Time for which a worker of a shared subscription has held up messages beside idle workers, for up to ten of them",
    "client",
    () =>
      [...all()]
        .flatMap((group) => stalledWorkers(group, nowMs()))
        .slice(0, STALLED_LISTED_MAX)
        .map(({ session, silentSinceMs }) => [session.clientId, (nowMs() - silentSinceMs) / 1_000]),
  );
  for (const [name, help, read] of GAUGES)
    metrics.gauge(name, help, () => [...all()].reduce((sum, group) => sum + read(group), 0));
}
