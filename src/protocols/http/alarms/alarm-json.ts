/** Schemas and conversions for alarm rules in HTTP requests and responses. */
import * as z from "zod";
import { formatDurationMs, readDuration } from "../../../../common/units.ts";
import { invalid } from "../../../base/errors.ts";
import type { NodeBroker } from "../../../replica/broker.ts";
import { currentTextOf, jsonValueOf } from "../../../state-machine/alarms/alarm-message.ts";
import type { AlarmRule, Watch } from "../../../state-machine/alarms/alarm-rule.ts";
import { problemOfAlarm } from "../../../state-machine/alarms/criteria.ts";
import type { AlarmSettings } from "../../../state-machine/command.ts";
import { refuseAmbiguous } from "../../duration-rules.ts";
import { timestamp } from "../message/envelope.ts";
import { countSchema, type Json } from "../routes/route.ts";

const DURATION_RULE = 'a duration with a unit, such as "90s", "10m" or "2h"';

export const durationSchema = z.string(`expected ${DURATION_RULE}`).max(100);
const condition = z.string('expected one condition, such as "temperature > -15"').min(1, "is empty");

export const alarmBody = z
  .strictObject({
    filter: z.string("expected a topic filter, such as shops/+/freezer"),
    silent: durationSchema
      .nullish()
      .describe("Raises an alarm when a topic receives no message for this duration."),
    when: condition
      .nullish()
      .describe(
        "Raises an alarm while this condition is true. It is a comparison, or `FIELD is missing`, which needs `for`. A rule has either `when` or `silent`.",
      ),
    for: durationSchema
      .nullish()
      .describe("How long the `when` condition must be true before the alarm is raised."),
    until: condition
      .nullish()
      .describe(
        "The condition that clears the alarm. By default, the alarm clears when `when` is no longer true.",
      ),
    where: z
      .union([condition, z.array(condition)])
      .nullish()
      .describe("Restricts the rule to messages that meet all of these conditions."),
  })
  .meta({ id: "AlarmSettings" });

/** Parses the duration in a request field, and returns milliseconds. Throws `invalid_request`. */
export function durationMsOf(field: string, written: string): number {
  const ms = /^0+[a-z]*$/.test(written)
    ? 0
    : readDuration(written, {}, refuseAmbiguous(`${field}: ${written}`));
  if (ms === undefined) throw invalid(`${field}: expected ${DURATION_RULE}`);
  return ms;
}

/** Validates a request body and converts it to the settings of an alarm rule. Throws `invalid_request`. */
export function settingsOf(name: string, body: z.output<typeof alarmBody>): AlarmSettings {
  const { filter, silent = null, when = null, for: lasting = null, until, where } = body;
  if (silent === null && when === null)
    throw invalid('a rule needs silent, such as "2h", or when, such as "t > 8"');
  if (silent !== null && when !== null) throw invalid("a rule has silent or when; set two rules for both");
  if (silent !== null && lasting !== null) throw invalid("for goes with when; silent is a duration itself");
  const forMs = silent === null ? durationMsOf("for", lasting ?? "0") : durationMsOf("silent", silent);
  const settings = { filter, where: [where ?? []].flat(), when: when ?? "", until: until ?? "", forMs };
  const problem = problemOfAlarm(name, settings);
  if (problem !== null) throw invalid(problem);
  return settings;
}

export const settingsSchema = z
  .object({
    name: z.string(),
    filter: z.string(),
    silent: z.string().nullable(),
    when: z.string().nullable(),
    for: z.string().nullable(),
    until: z.string().nullable(),
    where: z.array(z.string()),
  })
  .meta({ id: "AlarmRule" });

export function settingsJson(name: string, settings: AlarmSettings): Json<typeof settingsSchema> {
  const { filter, where, when, until, forMs } = settings;
  const lasting = forMs === 0 ? null : formatDurationMs(forMs);
  const [silent, wait] = when === "" ? [lasting, null] : [null, lasting];
  return { name, filter, silent, when: when || null, for: wait, until: until || null, where };
}

const watchSchema = z
  .object({
    topic: z.string(),
    state: z
      .enum(["raised", "waiting", "normal"])
      .describe("The topic's alarm state. `waiting` means that `when` is true, but not yet for long enough."),
    since: timestamp.nullable().describe("When the silence or the condition began."),
    value: z
      .union([z.number(), z.string()])
      .nullable()
      .describe("The topic's current value, or what it has sent instead, such as `unavailable`."),
    text: z
      .string()
      .optional()
      .describe("Describes a raised alarm as it is now. It is absent during a rolling upgrade."),
    unreadable: z
      .boolean()
      .describe("Whether the topic's last message had no value that the rule can compare."),
  })
  .meta({ id: "AlarmTopic" });

export const alarmSchema = settingsSchema
  .extend({
    mutedUntil: timestamp.nullable(),
    complete: z
      .boolean()
      .describe(
        "False if setting the rule was interrupted before all existing topics were watched. In that case, set the rule again.",
      ),
    watched: countSchema,
    raised: countSchema,
    waiting: countSchema,
    unreadable: countSchema,
    topics: z
      .array(watchSchema)
      .describe(
        "Up to `limit` topics: first those with a raised alarm, then unreadable ones, then waiting ones.",
      ),
  })
  .meta({ id: "Alarm" });

type Clocks = Pick<NodeBroker, "state" | "nowMs">;

export function alarmJson(rule: AlarmRule, limit: number, broker: Clocks): Json<typeof alarmSchema> {
  const { name, settings, criteria, counts, mutedUntilMs, watches } = rule;
  const { raised, unreadable } = counts;
  // The number of topics that meet the alarm's condition (`when`), but not yet for long enough to raise it.
  // An alarm without a condition is raised by silence instead. Report 0 for such an alarm, because even a
  // healthy topic is silent between messages.
  const waiting = criteria.when === null ? 0 : counts.waiting;
  const listed = new Set<Watch>();
  const list = (total: number, isWanted: (watch: Watch) => boolean): void => {
    let left = total;
    for (const watch of watches.values()) {
      if (left === 0 || listed.size >= limit) return;
      if (!isWanted(watch)) continue;
      listed.add(watch);
      left -= 1;
    }
  };
  list(raised, ({ phase }) => phase === "raised");
  list(unreadable, ({ isUnreadable }) => isUnreadable);
  list(waiting, ({ phase }) => phase === "waiting");
  const { calendar, clusterVersion } = broker.state;
  return {
    ...settingsJson(name, settings),
    mutedUntil: mutedUntilMs > broker.nowMs() ? calendar.dateOf(mutedUntilMs) : null,
    complete: rule.isComplete,
    ...{ watched: watches.size, raised, waiting, unreadable },
    topics: Array.from(listed, (watch) => ({
      topic: watch.topic,
      state: watch.phase,
      since: watch.phase === "normal" ? null : calendar.dateOf(watch.sinceMs),
      value: jsonValueOf(watch.unusable || watch.value),
      ...(watch.phase === "raised" && { text: currentTextOf(watch, clusterVersion) }),
      unreadable: watch.isUnreadable,
    })),
  };
}
