/**
 * The /retention routes, which set, list and remove retention rules, and explain which limits apply to a
 * topic.
 */

import * as z from "zod";
import { RULE_STATES } from "../../../services/overview/base/report.ts";
import type { RetentionChange } from "../../../state-machine/command.ts";
import { assertMet } from "../access/requirement.ts";
import { awaitConsistency, consistency } from "../consistency.ts";
import { type HttpContext, requestPermissionsOf, submitAsAdmin } from "../context.ts";
import { flag } from "../request/query.ts";
import { assertStored } from "../request/topic-path.ts";
import { historyJson, historySchema } from "./history-json.ts";
import { removalsSchema } from "./removals.ts";
import { inForceJson, inForceSchema, ruleBody, ruleJson, ruleOf, ruleSchema } from "./retention-json.ts";
import { type Call, countSchema, type Json, positive, type Route, route, WRITE_ERRORS } from "./route.ts";

const changeQuery = {
  filter: z
    .string("?filter= is missing: /retention?filter=logs/%23")
    .min(1, "?filter= is empty; the # of a filter is written %23")
    .describe("The rule's topic filter. Encode `#` as `%23`."),
  dryRun: flag.describe("Reports the effect of the change without applying it."),
};

const changeSchema = z
  .object({
    dryRun: z.boolean(),
    rule: ruleSchema.nullable().describe("The new rule. Null if the request removes the rule."),
    previous: ruleSchema.nullable().describe("The rule that is replaced or removed."),
    topics: countSchema.describe(
      "The number of existing topics to which the rule applies, or applied before its removal.",
    ),
    messages: countSchema.describe("The number of messages in the rule's topics before the change."),
    removes: removalsSchema,
    warnings: z.array(z.string()),
  })
  .meta({ id: "RetentionChange" });

const listedRule = ruleSchema
  .extend({
    state: z.enum(RULE_STATES),
    topics: countSchema.describe("The number of the rule's topics that have messages."),
    messages: countSchema,
    usedBytes: countSchema.describe("The disk space that the rule's topics use on this member."),
    reachMs: z.number().nullable().describe("The age of the oldest message. Null if there are no messages."),
    budgetReachMs: z
      .number()
      .nullable()
      .describe("The time span of history that the disk budget would hold at the publish rate so far."),
  })
  .meta({ id: "ListedRetentionRule" });

/**
 * The warning for a filter that may have lost its `#`. curl and browsers treat the `#` of `logs/#` as a URL
 * fragment, and the remaining `logs/` is also a valid filter.
 */
const ENDS_IN_SLASH =
  "The filter ends in a slash, so it matches only topics that do. If a # was to follow, write it as %23 in the address.";

async function carryOut(
  { query: { filter, dryRun }, request }: Call<Record<never, never>, typeof changeQuery>,
  context: HttpContext,
  change: RetentionChange,
): Promise<Json<typeof changeSchema>> {
  const { audit, ofMember, cluster } = context;
  const rule = change.kind === "set-retention" ? ruleJson(change.rule) : null;
  const act = `${dryRun ? "dry run: " : ""}${rule ? "set" : "remove"} retention ${JSON.stringify(rule ?? filter)}`;
  audit.note(request, [act]);
  await cluster.readBarrier();
  const { previous, topics, messages, removes, warnings } = await ofMember().retention.preview(change);
  audit.note(request, [act, `removes ${JSON.stringify(removes)}`]);
  if (!dryRun) await submitAsAdmin(context, request, change);
  return {
    dryRun,
    rule,
    previous: previous ? ruleJson(previous) : null,
    topics,
    messages,
    removes,
    warnings: rule && topics === 0 && filter.endsWith("/") ? [ENDS_IN_SLASH, ...warnings] : warnings,
  };
}

const BOTH_CHANGES = {
  path: "/retention",
  // Limit concurrency, because each request scans all topics.
  atOnce: 2,
  tag: "topics",
  requires: "admin",
  query: changeQuery,
  response: { status: 200, description: "The effect of the change.", body: changeSchema },
} as const;

export const retentionRoutes: readonly Route[] = [
  route({
    operationId: "listRetention",
    method: "GET",
    path: "/retention",
    tag: "topics",
    summary: "Lists the retention rules and their storage usage",
    requires: "monitor",
    query: {
      filter: z.string().optional().describe("Returns only the rule with exactly this filter."),
      consistency,
    },
    response: {
      status: 200,
      description:
        "The rules sorted by filter, this member's default limits for other topics, and the size of its history. Rules whose topics are all denied to the client are omitted.",
      body: z
        .object({
          rules: z.array(listedRule),
          defaults: z
            .object({
              ageMs: positive.nullable().describe("The maximum age in milliseconds. Null for no limit."),
              bytes: positive.describe("The size limit."),
              automatic: z
                .boolean()
                .optional()
                .describe(
                  "Whether `bytes` is derived from the disk. Topics with a rule then do not count against it.",
                ),
            })
            .describe("The node's limits for topics without a rule."),
          history: historySchema.optional().describe("It can be absent during a rolling upgrade."),
        })
        .meta({ id: "RetentionRules" }),
    },
    errors: ["no_leader"],
    async handle({ query, request }, context) {
      await awaitConsistency(context, query);
      const permissions = await requestPermissionsOf(context, request);
      const { retention } = context.ofMember();
      const rules = (await retention.rules())
        .filter(({ rule }) => !permissions().hides(rule.filter))
        .filter(({ rule }) => query.filter === undefined || rule.filter === query.filter)
        .map(({ rule, ...figures }) => ({ ...ruleJson(rule), ...figures }));
      const { ageMs, bytes, isAutomatic: automatic } = retention.defaults;
      const defaults = { ageMs: Number.isFinite(ageMs) ? ageMs : null, bytes, automatic };
      return { rules, defaults, history: historyJson(await retention.history()) };
    },
  }),

  route({
    ...BOTH_CHANGES,
    operationId: "setRetention",
    method: "PUT",
    summary: "Creates or replaces the retention rule for a topic filter",
    body: ruleBody,
    errors: ["invalid_filter", "too_many_rules", ...WRITE_ERRORS],
    handle: (call, context) =>
      carryOut(call, context, { kind: "set-retention", rule: ruleOf(call.query.filter, call.body) }),
  }),

  route({
    ...BOTH_CHANGES,
    operationId: "removeRetention",
    method: "DELETE",
    summary:
      "Removes a retention rule; its topics fall back to the next matching rule, or to the node's limits",
    errors: ["invalid_filter", "rule_not_found", ...WRITE_ERRORS],
    handle: (call, context) =>
      carryOut(call, context, { kind: "remove-retention", filter: call.query.filter }),
  }),

  // This route previews how many messages a change to a topic's retention would delete.
  route({
    operationId: "previewTopicRetention",
    method: "GET",
    path: "/retention/preview",
    atOnce: 2,
    tag: "topics",
    summary: "Counts the messages that a change to a topic's own retention would delete",
    requires: "admin",
    query: {
      topic: z.string().min(1).describe("The topic whose retention would change."),
      ageMs: positive
        .optional()
        .describe(
          "The proposed maximum age. If omitted, the age limit of the topic's rule or of the node applies.",
        ),
      bytes: positive.optional().describe("The proposed maximum number of bytes to keep."),
    },
    response: {
      status: 200,
      description: "The messages that would be deleted, as counted by this member.",
      body: z.object({ removes: removalsSchema }).meta({ id: "RetentionPreview" }),
    },
    errors: ["invalid_topic", "topic_not_found", "not_ready", "no_leader"],
    async handle({ query: { topic, ageMs, bytes } }, { ofMember, cluster }) {
      assertStored(topic);
      await cluster.readBarrier();
      const own = { ...(ageMs && { ageMs }), ...(bytes && { bytes }) };
      return { removes: await ofMember().retention.previewOwn(topic, own) };
    },
  }),

  route({
    operationId: "applyRetention",
    method: "POST",
    path: "/retention/apply",
    tag: "topics",
    summary:
      "Ends the grace period that follows a change of retention settings or a clock jump, so that all members delete the affected messages now",
    requires: "admin",
    query: { dryRun: changeQuery.dryRun },
    response: {
      status: 200,
      description: "The deletions that each member had postponed.",
      body: z
        .object({
          dryRun: z.boolean(),
          members: z.array(
            z.object({
              node: z.string(),
              messages: countSchema,
              bytes: countSchema.describe("The total payload size in bytes."),
              leftMs: countSchema.describe(
                "The remaining grace period, counted in the member's running time.",
              ),
              cause: z.string(),
            }),
          ),
          unanswered: z
            .array(z.string())
            .describe("The members that did not respond, because they are down or busy."),
        })
        .meta({ id: "PostponedRemovals" }),
    },
    async handle({ query: { dryRun }, request }, { audit, ofMember }) {
      audit.note(request, [`${dryRun ? "dry run: " : ""}apply retention`]);
      return { dryRun, ...(await ofMember().retention.postponed(!dryRun)) };
    },
  }),

  route({
    operationId: "explainRetention",
    method: "GET",
    path: "/retention/why",
    tag: "topics",
    summary: "Explains which retention limits apply to a topic, and where they come from",
    requires: "monitor",
    query: {
      topic: z.string().min(1).describe("The topic name. The topic does not have to exist."),
      consistency,
    },
    response: {
      status: 200,
      description: "The topic's effective retention.",
      body: inForceSchema
        .extend({
          topic: z.string(),
          overridden: z.array(ruleSchema).describe("The other rules that match, the most specific first."),
        })
        .meta({ id: "RetentionReason" }),
    },
    errors: ["invalid_topic", "no_leader"],
    async handle({ query, request }, context) {
      const { topic } = query;
      assertStored(topic);
      await awaitConsistency(context, query);
      // A monitor needs no grant on the topic, but a deny rule hides it all the same.
      await context.guard.admit(request, (identity) => {
        if (context.gate.permissionsOf(identity).hides(topic))
          assertMet(context.gate, identity, "read", topic);
      });
      const retention = context.ofMember().retention.of(topic);
      return { topic, ...inForceJson(retention), overridden: retention.overridden.map(ruleJson) };
    },
  }),
];
