/** The metrics of self-repair, computed at each GET /metrics. */
import type { Metrics } from "../../base/runtime/metrics.js";
import type { SelfRepair } from "./self-repair.js";

export function registerDamageGauges(metrics: Metrics, repair: SelfRepair): void {
  metrics.gauge("damaged_files", "Damaged files that are not repaired yet", () => repair.damagedFiles);
  metrics.totals("damaged_files_replaced", "Damaged files that were replaced", "outcome", () =>
    Object.entries(repair.totals),
  );
  metrics.gauge(
    "files_checked_timestamp_seconds",
    "When the node last finished reading its files; 0 before that",
    () => (repair.scrubber.checkedAt ?? 0) / 1000,
  );
}
