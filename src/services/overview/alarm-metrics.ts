/** The metrics of alarm rules. They follow from the replicated state, so all nodes report the same. */
import type { Metrics } from "../../base/runtime/metrics.js";
import type { AlarmRule } from "../../state-machine/alarms/alarm-rule.js";
import type { AlarmsView } from "../../state-machine/alarms/alarms.js";

const GAUGES: readonly (readonly [name: string, help: string, read: (rule: AlarmRule) => number])[] = [
  ["raised", "Topics whose alarm is raised", ({ counts }) => counts.raised],
  [
    "unreadable",
    "Topics whose last message had no value that the rule can compare",
    ({ counts }) => counts.unreadable,
  ],
  ["watched", "Topics that the rule watches", ({ watches }) => watches.size],
];

export function registerAlarmMetrics(metrics: Metrics, alarms: () => AlarmsView): void {
  for (const [name, help, read] of GAUGES)
    metrics.gauges(`alarm_${name}_topics`, help, "rule", () =>
      Array.from(alarms().all(), (rule) => [rule.name, read(rule)] as const),
    );
}
