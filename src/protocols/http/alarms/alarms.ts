/**
 * The /alarms routes, which manage the rules that raise an alarm when a topic falls silent or has a bad
 * value.
 */
import type { IncomingMessage } from "node:http";
import * as z from "zod";
import { JangadaError } from "../../../base/errors.ts";
import { missingFieldOf } from "../../../base/fields/syntax.ts";
import type { AlarmRule } from "../../../state-machine/alarms/alarm-rule.ts";
import { Criteria, isSameKind, isSameSettings } from "../../../state-machine/alarms/criteria.ts";
import { GRACE_MS } from "../../../state-machine/alarms/uptime.ts";
import type { AlarmSettings, LastReading } from "../../../state-machine/command.ts";
import { awaitConsistency, consistency } from "../consistency.ts";
import { submitAsAdmin } from "../context.ts";
import { flag } from "../request/query.ts";
import {
  countSchema,
  type Json,
  NO_CONTENT,
  type Route,
  type RouteContext,
  route,
  WRITE_ERRORS,
} from "../routes/route.ts";
import {
  alarmBody,
  alarmJson,
  alarmSchema,
  durationMsOf,
  durationSchema,
  settingsJson,
  settingsOf,
  settingsSchema,
} from "./alarm-json.ts";
import { collectLastReadings, type LastReadings } from "./last-readings.ts";

/**
 * When an alarm rule is set, it is applied to the existing topics in batches of this size, one per Raft log
 * entry. Each topic may raise an alarm immediately, so the size limits how many alarm messages one entry
 * publishes.
 */
const PAGE_TOPICS = 250;
const NAMED_MAX = 100;
const LISTED_MAX = 100_000;

const ALL = { tag: "alarms", requires: "admin" } as const;
const ONE = { ...ALL, params: { name: z.string().describe("The name of the alarm rule.") } } as const;
const CHANGE_ERRORS = ["alarm_not_found", ...WRITE_ERRORS] as const;

const limit = (usual: number, most: number) =>
  z.int().min(0).max(most).default(usual).describe("The maximum number of topics to list per rule.");

const changeSchema = z
  .object({
    dryRun: z.boolean(),
    rule: settingsSchema,
    previous: settingsSchema.nullable().describe("The rule that this request replaces, if any."),
    topics: countSchema.describe("The number of existing topics that the rule watches."),
    raised: countSchema.describe("The number of topics whose alarm is raised now, unless the rule is muted."),
    waiting: countSchema.describe(
      "The number of topics for which `when` is true, but not yet for long enough.",
    ),
    unreadable: countSchema.describe(
      "The number of topics whose last message has no value that the rule can compare.",
    ),
    raisedTopics: z.array(z.string()).describe(`The first ${NAMED_MAX} topics with a raised alarm.`),
    warnings: z.array(z.string()),
  })
  .meta({ id: "AlarmChange" });

type AlarmCounts = Pick<
  Json<typeof changeSchema>,
  "topics" | "raised" | "waiting" | "unreadable" | "raisedTopics"
>;

function alarmCountsOf(rule: AlarmRule, { broker }: RouteContext): AlarmCounts {
  const { watched, raised, waiting, unreadable, topics } = alarmJson(rule, NAMED_MAX, broker);
  const raisedTopics = topics.filter(({ state }) => state === "raised").map(({ topic }) => topic);
  return { topics: watched, raised, waiting, unreadable, raisedTopics };
}

/**
 * Returns whether a topic's alarm is due at `nowMs`. That is the case once the topic has been silent, or has
 * met the alarm rule's `when` condition, for `forMs` milliseconds.
 */
function isOverdue(
  { when, forMs }: AlarmSettings,
  { verdict, countedFromMs }: LastReading,
  nowMs: number,
): boolean {
  return (when === "" || verdict === "holds") && countedFromMs + forMs <= nowMs;
}

function isInGrace({ broker }: RouteContext, { forMs }: AlarmSettings): boolean {
  return broker.state.alarms.troubleMs + Math.min(forMs, GRACE_MS) > broker.nowMs();
}

function predicted(
  context: RouteContext,
  settings: AlarmSettings,
  { readings }: LastReadings,
  previous?: AlarmRule,
): AlarmCounts {
  const existingWatches = previous && isSameKind(previous.settings, settings) ? previous.watches : null;
  const nowMs = isInGrace(context, settings) ? 0 : context.broker.nowMs();
  const isRaised = (it: LastReading): boolean =>
    isOverdue(settings, it, nowMs) ||
    (it.verdict !== "ends" && existingWatches?.get(it.topic)?.phase === "raised");
  const raised = readings.filter(isRaised);
  return {
    topics: readings.length,
    raised: raised.length,
    waiting: readings.filter((it) => it.verdict === "holds" && !isRaised(it)).length,
    unreadable: readings.filter(({ verdict }) => verdict === "unreadable").length,
    raisedTopics: raised.slice(0, NAMED_MAX).map(({ topic }) => topic),
  };
}

function warningsOf(
  context: RouteContext,
  settings: AlarmSettings,
  { topics, unreadable }: AlarmCounts,
  found: LastReadings,
): string[] {
  const nowMs = context.broker.nowMs();
  const spared = isInGrace(context, settings)
    ? found.readings.filter((it) => isOverdue(settings, it, nowMs)).length
    : 0;
  const missing = missingFieldOf(settings.when);
  const advice =
    missing === null ? "Check the name of the field." : "Such a topic is ignored until it sends one.";
  const criteria = new Criteria(settings);
  const lacksUnit = criteria.compares && criteria.unit === "";
  const units = new Set(found.readings.map((it) => lacksUnit && criteria.unitOfReading(it)).filter(Boolean));
  return [
    units.size > 1 &&
      `The topics have different units, such as ${[...units].slice(0, 2).join(" and ")}, and each is compared in its own. Write the unit after the number in the condition.`,
    topics + found.passedOver === 0 && "No topic matches yet. Each is watched from its first message on.",
    found.readings.some(({ topic, position }) => topic === settings.filter && position === 0) &&
      "This topic has had no message yet. Check its name.",
    unreadable > 0 &&
      `The last message of ${unreadable} of ${topics} topics has no value for ${JSON.stringify(missing ?? settings.when)}. ${advice}`,
    found.passedOver > 0 &&
      `Topics whose last message does not meet where are watched from the first one that does: ${found.passedOver}. A rule without a wildcard watches its topic at once.`,
    spared > 0 &&
      `The cluster has just started or lost a node, so devices get up to five minutes to report before they are raised. Overdue topics: ${spared}.`,
  ].filter((warning) => warning !== false);
}

/**
 * Creates or replaces an alarm rule, and applies it to the topics that already exist. The newest message of
 * each matching topic is evaluated here, and the results are committed in batches.
 */
async function set(
  context: RouteContext,
  request: IncomingMessage,
  name: string,
  settings: AlarmSettings,
): Promise<LastReadings> {
  await submitAsAdmin(context, request, { kind: "set-alarm", name, settings });
  // Use the alarm rule as it is now stored, rather than `settings`, because a concurrent request may already
  // have replaced it.
  const rule = ruleOf(context, name);
  const { revision } = rule;
  const found = await collectLastReadings(context, rule.settings, rule);
  const { troubleMs } = context.broker.state.alarms;
  for (let from = 0, isLast = false; !isLast; from += PAGE_TOPICS) {
    const readings = found.readings.slice(from, from + PAGE_TOPICS);
    isLast = readings.length < PAGE_TOPICS;
    await submitAsAdmin(context, request, {
      kind: "watch-topics",
      name,
      revision,
      troubleMs,
      readings,
      isLast,
    });
  }
  return found;
}

function ruleOf({ broker }: RouteContext, name: string): AlarmRule {
  const rule = broker.state.alarms.get(name);
  if (rule === undefined) throw new JangadaError("alarm_not_found");
  return rule;
}

export const alarmRoutes: readonly Route[] = [
  route({
    ...ALL,
    operationId: "listAlarms",
    method: "GET",
    path: "/alarms",
    summary: "Lists the alarm rules, each with its raised alarms",
    query: { limit: limit(20, NAMED_MAX), consistency },
    response: {
      status: 200,
      description: "The alarm rules, sorted by name.",
      body: z.object({ alarms: z.array(alarmSchema) }).meta({ id: "Alarms" }),
    },
    errors: ["no_leader"],
    async handle({ query }, context) {
      const { broker, clock } = context;
      await awaitConsistency(context, query);
      const alarms: Json<typeof alarmSchema>[] = [];
      for (const rule of [...broker.state.alarms.all()].sort((a, b) => (a.name < b.name ? -1 : 1))) {
        alarms.push(alarmJson(rule, query.limit, broker));
        if (clock.scheduler.isDue()) await clock.scheduler.nextTurn();
      }
      return { alarms };
    },
  }),

  route({
    ...ONE,
    operationId: "showAlarm",
    method: "GET",
    path: "/alarms/:name",
    summary: "Shows an alarm rule, with the topics that are raised, unreadable or about to be raised",
    query: { limit: limit(1_000, LISTED_MAX), consistency },
    response: { status: 200, description: "The alarm rule.", body: alarmSchema },
    errors: ["alarm_not_found", "no_leader"],
    async handle({ params, query }, context) {
      await awaitConsistency(context, query);
      return alarmJson(ruleOf(context, params.name), query.limit, context.broker);
    },
  }),

  route({
    ...ONE,
    operationId: "setAlarm",
    method: "PUT",
    path: "/alarms/:name",
    summary: "Creates or replaces an alarm rule; its alarms are published to $alarms/NAME/TOPIC",
    // Limit concurrency, because each request reads the last message of every matching topic.
    atOnce: 2,
    query: { dryRun: flag.describe("Reports which alarms would be raised now, without setting the rule.") },
    body: alarmBody,
    response: {
      status: 200,
      description: "The rule and the current state of its topics.",
      body: changeSchema,
    },
    errors: ["too_many_alarms", ...CHANGE_ERRORS],
    async handle({ params: { name }, query: { dryRun }, body, request }, context) {
      const settings = settingsOf(name, body);
      const rule = settingsJson(name, settings);
      context.audit.note(request, [`${dryRun ? "dry run: " : ""}set alarm ${JSON.stringify(rule)}`]);
      await context.cluster.readBarrier();
      const present = context.broker.state.alarms.get(name);
      const previous = present ? settingsJson(name, present.settings) : null;
      // Change nothing if the alarm rule already exists with the same settings. Setting it again would resume
      // monitoring the topics that an operator removed with /alarms/NAME/forget.
      const isSet = present?.isComplete === true && isSameSettings(present.settings, settings);
      let found: LastReadings = { readings: [], passedOver: 0 };
      if (!isSet)
        found = await (dryRun
          ? collectLastReadings(context, settings, present)
          : set(context, request, name, settings));
      const figures =
        dryRun && !isSet
          ? predicted(context, settings, found, present)
          : alarmCountsOf(ruleOf(context, name), context);
      return { dryRun, rule, previous, ...figures, warnings: warningsOf(context, settings, figures, found) };
    },
  }),

  route({
    ...ONE,
    operationId: "removeAlarm",
    method: "DELETE",
    path: "/alarms/:name",
    summary: "Removes an alarm rule, and clears its alarms",
    response: NO_CONTENT,
    errors: CHANGE_ERRORS,
    async handle({ params: { name }, request }, context) {
      context.audit.note(request, [`remove alarm ${JSON.stringify(name)}`]);
      await submitAsAdmin(context, request, { kind: "remove-alarm", name });
    },
  }),

  route({
    ...ONE,
    operationId: "muteAlarm",
    method: "POST",
    path: "/alarms/:name/mute",
    summary: "Mutes an alarm rule for a period; alarms whose cause persists are raised when the period ends",
    body: z
      .strictObject({
        for: durationSchema.describe('How long to mute the rule, such as "8h". "0" unmutes it.'),
      })
      .meta({ id: "AlarmMuting" }),
    response: { status: 200, description: "The rule, without its topics.", body: alarmSchema },
    errors: CHANGE_ERRORS,
    async handle({ params: { name }, body, request }, context) {
      const forMs = durationMsOf("for", body.for);
      context.audit.note(request, [`mute alarm ${JSON.stringify(name)} for ${forMs} ms`]);
      await submitAsAdmin(context, request, { kind: "mute-alarm", name, forMs });
      return alarmJson(ruleOf(context, name), 0, context.broker);
    },
  }),

  route({
    ...ONE,
    operationId: "forgetAlarmTopic",
    method: "POST",
    path: "/alarms/:name/forget",
    summary: "Clears the alarm of a topic, and stops watching it until its next message",
    body: z.strictObject({ topic: z.string().min(1) }).meta({ id: "ForgottenTopic" }),
    response: NO_CONTENT,
    errors: ["topic_not_found", ...CHANGE_ERRORS],
    async handle({ params: { name }, body: { topic }, request }, context) {
      context.audit.note(request, [`forget ${JSON.stringify(topic)} in alarm ${JSON.stringify(name)}`]);
      await submitAsAdmin(context, request, { kind: "forget-topic", name, topic });
    },
  }),
];
