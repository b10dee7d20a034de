/** /alarms: the rules that tell when a topic falls silent or has a wrong value. */
import * as z from "zod";
import type { AlarmSettings, LastReading } from "../../../commands/command.js";
import { JangadaError } from "../../../errors.js";
import type { AlarmRule } from "../../../state-machine/alarms/alarm-rule.js";
import { isSameKind, isSameSettings } from "../../../state-machine/alarms/criteria.js";
import { awaitConsistency, consistency } from "../consistency.js";
import { managed } from "../context.js";
import { flag } from "../request/query.js";
import {
  count,
  type Json,
  NO_CONTENT,
  type Route,
  type RouteContext,
  route,
  WRITE_ERRORS,
} from "../routes/route.js";
import {
  alarmBody,
  alarmJson,
  alarmSchema,
  duration,
  durationMsOf,
  settingsJson,
  settingsOf,
  settingsSchema,
} from "./alarm-json.js";
import { lastReadings } from "./last-readings.js";

const NAMED_MAX = 100;
const LISTED_MAX = 100_000;

const ALL = { tag: "alarms", requires: "admin" } as const;
const ONE = { ...ALL, params: { name: z.string().describe("The rule's name.") } } as const;
const CHANGE_ERRORS = ["alarm_not_found", "upgrade_pending", ...WRITE_ERRORS] as const;

const limit = (usual: number, most: number) =>
  z.int().min(0).max(most).default(usual).describe("The most topics that are listed for a rule.");

const changeSchema = z
  .object({
    dryRun: z.boolean(),
    rule: settingsSchema,
    previous: settingsSchema.nullable().describe("The rule that is replaced."),
    topics: count.describe("The present topics that the rule watches."),
    raised: count.describe("Those whose alarm is raised now, unless the rule is muted."),
    waiting: count.describe("Those for which `when` holds, but not for long enough yet."),
    unreadable: count.describe("Those whose last message has no value that the rule can compare."),
    raisedTopics: z.array(z.string()).describe(`The first ${NAMED_MAX} of the raised ones.`),
    warnings: z.array(z.string()),
  })
  .meta({ id: "AlarmChange" });

class Tally {
  topics = 0;
  raised = 0;
  waiting = 0;
  unreadable = 0;
  readonly raisedTopics: string[] = [];

  add({ topic, verdict, dueSinceMs }: LastReading, wasRaised: boolean): void {
    const isRaised = dueSinceMs !== 0 || (wasRaised && verdict !== "ends");
    this.topics += 1;
    this.waiting += Number(verdict === "holds" && !isRaised);
    this.unreadable += Number(verdict === "unreadable");
    if (isRaised && ++this.raised <= NAMED_MAX) this.raisedTopics.push(topic);
  }
}

type Figures = Pick<
  Json<typeof changeSchema>,
  "topics" | "raised" | "waiting" | "unreadable" | "raisedTopics"
>;

function figuresOf(rule: AlarmRule, { broker }: RouteContext): Figures {
  const { watched, raised, waiting, unreadable, topics } = alarmJson(rule, NAMED_MAX, broker);
  const raisedTopics = topics.filter(({ state }) => state === "raised").map(({ topic }) => topic);
  return { topics: watched, raised, waiting, unreadable, raisedTopics };
}

async function predicted(
  context: RouteContext,
  settings: AlarmSettings,
  previous: AlarmRule | undefined,
): Promise<Figures> {
  const kept = previous && isSameKind(previous.settings, settings) ? previous.watches : null;
  const tally = new Tally();
  for await (const page of lastReadings(context, settings))
    for (const reading of page) tally.add(reading, kept?.get(reading.topic)?.phase === "raised");
  return { ...tally };
}

function warningsOf({ when }: AlarmSettings, { topics, unreadable }: Figures): string[] {
  const warnings: string[] = [];
  if (topics === 0) warnings.push("No topic matches yet. Each is watched from its first message on.");
  if (unreadable > 0)
    warnings.push(
      `The last message of ${unreadable} of ${topics} topics has no value for ${JSON.stringify(when)}. Check the name of the field.`,
    );
  return warnings;
}

function ruleOf({ broker }: RouteContext, name: string): AlarmRule {
  const rule = broker.alarms.get(name);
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
    answer: {
      status: 200,
      description: "The rules by their names.",
      body: z.object({ alarms: z.array(alarmSchema) }).meta({ id: "Alarms" }),
    },
    errors: ["no_leader"],
    async handle({ query }, context) {
      const { broker, clock } = context;
      await awaitConsistency(context, query);
      const alarms: Json<typeof alarmSchema>[] = [];
      for (const rule of [...broker.alarms.all()].sort((a, b) => (a.name < b.name ? -1 : 1))) {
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
    answer: { status: 200, description: "The rule.", body: alarmSchema },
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
    summary: "Adds an alarm rule, or replaces it whole; alarms are published to $alarms/NAME/TOPIC",
    // Each request reads the last message of every topic that matches.
    atOnce: 2,
    query: { dryRun: flag.describe("Only tells which alarms would be raised now.") },
    body: alarmBody,
    answer: { status: 200, description: "What the rule finds.", body: changeSchema },
    errors: ["too_many_alarms", ...CHANGE_ERRORS],
    async handle({ params: { name }, query: { dryRun }, body, request }, context) {
      const settings = settingsOf(name, body);
      const rule = settingsJson(name, settings);
      context.audit.note(request, [`${dryRun ? "dry run: " : ""}set alarm ${JSON.stringify(rule)}`]);
      await context.cluster.readBarrier();
      const present = context.broker.alarms.get(name);
      const previous = present ? settingsJson(name, present.settings) : null;
      // Setting a rule again changes nothing, and so does not bring back the topics that were forgotten.
      const isSet = present?.isComplete === true && isSameSettings(present.settings, settings);
      if (!dryRun && !isSet) {
        await managed(context, request, { kind: "set-alarm", name, settings });
        // Another request may have changed the rule again.
        const { revision, settings: current } = ruleOf(context, name);
        const watch = (readings: readonly LastReading[], isLast: boolean): Promise<unknown> =>
          managed(context, request, { kind: "watch-topics", name, revision, readings, isLast });
        for await (const page of lastReadings(context, current))
          if (page.length > 0) await watch(page, false);
        await watch([], true);
      }
      const figures =
        dryRun && !isSet
          ? await predicted(context, settings, present)
          : figuresOf(ruleOf(context, name), context);
      return { dryRun, rule, previous, ...figures, warnings: warningsOf(settings, figures) };
    },
  }),

  route({
    ...ONE,
    operationId: "removeAlarm",
    method: "DELETE",
    path: "/alarms/:name",
    summary: "Removes an alarm rule, and clears its alarms",
    answer: NO_CONTENT,
    errors: CHANGE_ERRORS,
    async handle({ params: { name }, request }, context) {
      context.audit.note(request, [`remove alarm ${JSON.stringify(name)}`]);
      await managed(context, request, { kind: "remove-alarm", name });
    },
  }),

  route({
    ...ONE,
    operationId: "muteAlarm",
    method: "POST",
    path: "/alarms/:name/mute",
    summary: "Raises no alarm of a rule for a while; what is still wrong afterwards is raised then",
    body: z.strictObject({ for: duration.describe('Such as "8h". "0" ends the muting.') }),
    answer: { status: 200, description: "The rule, without its topics.", body: alarmSchema },
    errors: CHANGE_ERRORS,
    async handle({ params: { name }, body, request }, context) {
      const forMs = durationMsOf("for", body.for);
      context.audit.note(request, [`mute alarm ${JSON.stringify(name)} for ${forMs} ms`]);
      await managed(context, request, { kind: "mute-alarm", name, forMs });
      return alarmJson(ruleOf(context, name), 0, context.broker);
    },
  }),

  route({
    ...ONE,
    operationId: "forgetAlarmTopic",
    method: "POST",
    path: "/alarms/:name/forget",
    summary: "Clears the alarm of a topic, and stops watching it until its next message",
    body: z.strictObject({ topic: z.string().min(1) }),
    answer: NO_CONTENT,
    errors: ["topic_not_found", ...CHANGE_ERRORS],
    async handle({ params: { name }, body: { topic }, request }, context) {
      context.audit.note(request, [`forget ${JSON.stringify(topic)} in alarm ${JSON.stringify(name)}`]);
      await managed(context, request, { kind: "forget-topic", name, topic });
    },
  }),
];
