/** Reports the fields that alarm rules watch and that devices have stopped sending. */
import { fieldNameOf } from "../../../state-machine/alarms/alarm-message.ts";
import type { AlarmRule } from "../../../state-machine/alarms/alarm-rule.ts";
import type { OverviewProblem } from "../base/report.ts";
import { problem, whole } from "./problems.ts";

const TOPICS_NAMED_MAX = 5;

/** Yields a warning for each unmuted rule that misses its field on some topic. `nowMs` is a log time. */
export function* missingFieldProblems(rules: Iterable<AlarmRule>, nowMs: number): Iterable<OverviewProblem> {
  for (const { name, criteria, missing, mutedUntilMs } of rules) {
    if (missing.size === 0 || mutedUntilMs > nowMs) continue;
    const topics: string[] = [];
    for (const { topic } of missing) if (topics.push(topic) === TOPICS_NAMED_MAX) break;
    const field = fieldNameOf(criteria.when?.path ?? []) || "value";
    const place = missing.size === 1 ? "1 topic" : `${whole(missing.size)} topics`;
    const advice = criteria.detectsMissing
      ? ""
      : " A rule with `--when 'FIELD is missing' --for 30m` raises an alarm for this.";
    yield problem("field_missing", false, {
      subject: name,
      topics,
      cause: `The alarm rule ${name} no longer finds any ${field} in the messages of ${place}.`,
      remedy: `Check the sensor and its wiring. If the field is gone on purpose, run \`jangada alarm forget ${name} TOPIC\`.${advice}`,
    });
  }
}
