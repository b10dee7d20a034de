/** Deliberate bugs in alarms, each of which the simulator must detect. */
import type { Profile } from "../profile.ts";
import { type Conditions, type Edit, edit, type Mutant, withLulls } from "./mutant.ts";

const FEATURE = "src/state-machine/alarms";
const UNDUE = /alarms: .* is due/;

/** Returns the conditions for runs with sensors, alarm rules and few other clients. */
export function withAlarms(more: Partial<Profile> = {}): Conditions {
  return withLulls(
    { count: 0 },
    {
      alarmWaitMs: 1_000,
      tabs: 0,
      movers: 0,
      writers: 0,
      hostileMs: 10_000,
      snapshotLogBytes: 6_000,
      checkpointPeriodMs: 100,
      ...more,
    },
  );
}

function planted(
  name: string,
  rule: string,
  edits: readonly Edit[],
  shows: RegExp,
  more: Partial<Profile> = {},
): Mutant {
  return { name: `alarms: ${name}`, rule, nodes: 1, conditions: withAlarms(more), edits, shows };
}

export const ALARMS: readonly Mutant[] = [
  planted(
    "downtime counts as silence",
    "time in which the cluster could not hear is no silence",
    edit(`${FEATURE}/uptime.ts`, "this.#downMs += timeMs - lastMs;", ""),
    /could not hear for [1-9]/,
    // Use a long alarm wait. A short wait starts again after each outage, which would hide the bug.
    { alarmWaitMs: 360_000 },
  ),
  {
    ...planted(
      "a new leader goes unnoticed",
      "time without a leader is no silence",
      edit(`${FEATURE}/rules/feature.ts`, "alarms.noteOutage()", "undefined"),
      /ms (early|after trouble)/,
      { strokeMs: 1_000 },
    ),
    nodes: 3,
  },
  planted(
    "a frozen leader goes unnoticed",
    "time in which the cluster could not hear is no silence",
    edit(`${FEATURE}/uptime.ts`, "lateMs > LATE_MS", "false"),
    /ms early/,
    { alarmWaitMs: 3_000 },
  ),
  planted(
    "the devices of a lost node get no time",
    "devices get time to come back",
    edit(`${FEATURE}/alarms.ts`, "this.#touchUptime().beginGrace(GRACE_MS, atMs);", ";"),
    /after trouble/,
    { hasEdges: true },
  ),
  planted(
    "a watch's change is not stored",
    "each change is published once, whichever nodes die",
    edit(
      `${FEATURE}/alarms.ts`,
      "if (isRecounted) this.memory.chargeWatch(watch, 1);\n    this.touch(watch);",
      'if (isRecounted) this.memory.chargeWatch(watch, 1); if (phase !== "raised") this.touch(watch);',
    ),
    /\$alarms\/|another state/,
  ),
  planted(
    "an unreadable value clears",
    "a value that cannot be read neither raises nor clears",
    edit(`${FEATURE}/criteria.ts`, "isMet === false || null", "isMet !== true"),
    UNDUE,
  ),
  planted(
    "a value between the thresholds clears",
    "with until, an alarm stays until that holds",
    edit(`${FEATURE}/criteria.ts`, '? "between"', '? "ends"'),
    UNDUE,
  ),
  planted(
    "a muted rule raises what has waited",
    "a muted rule raises nothing",
    edit(`${FEATURE}/alarms.ts`, "Math.max(1, rule.mutedUntilMs, ", "Math.max(1, "),
    /while it is muted/,
  ),
  planted(
    "a cleared alarm stays retained",
    "an alarm is retained while it is raised",
    edit(`${FEATURE}/rules/alarm-commands.ts`, "state.retained.delete(topic.id);", ""),
    /are retained where/,
  ),
  planted(
    "a condition is raised only by another message",
    "one message is enough",
    edit(
      `${FEATURE}/alarms.ts`,
      "while (rule.first !== null && ",
      "while (rule.criteria.when === null && rule.first !== null && ",
    ),
    /are planted/,
  ),
];
