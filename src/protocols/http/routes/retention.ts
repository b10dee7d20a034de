/**
 * The /retention routes, which set, list and remove retention rules, and explain which limits apply to a
 * topic.
 */

import * as z from "zod";
import { RULE_STATES } from "../../../services/overview/report.js";
import type { RetentionChange } from "../../../state-machine/command.js";
import { awaitConsistency, consistency } from "../consistency.js";
import { type HttpContext, managed } from "../context.js";
import { flag } from "../request/query.js";
import { assertStored } from "../request/topic-path.js";
import { inForceJson, inForceSchema, ruleBody, ruleJson, ruleOf, ruleSchema } from "./retention-json.js";
import { type Call, count, type Json, positive, type Route, route, WRITE_ERRORS } from "./route.js";

const changeQuery = {
  filter: z
    .string("?filter= is missing: /retention?filter=logs/%23")
    .min(1, "?filter= is empty; the # of a filter is written %23")
    .describe("A topic filter. Its `#` is written `%23`."),
  dryRun: flag.describe("Only tells what the change would do."),
};

const removesSchema = z
  .object({ topics: count, messages: count, bytes: count.describe("Of payloads.") })
  .meta({ id: "Removals" })
  .describe("The kept messages that go because of this change.");

const changeSchema = z
  .object({
    dryRun: z.boolean(),
    rule: ruleSchema.nullable().describe("Null after a removal."),
    previous: ruleSchema.nullable().describe("The rule that is replaced or removed."),
    topics: count.describe("The present topics for which the rule holds, or held until its removal."),
    messages: count.describe("The messages that those topics had before the change."),
    removes: removesSchema,
    warnings: z.array(z.string()),
  })
  .meta({ id: "RetentionChange" });

const listedRule = ruleSchema
  .extend({
    state: z.enum(RULE_STATES),
    topics: count.describe("Those with messages."),
    messages: count,
    usedBytes: count.describe("On this member's disk."),
    reachMs: z.number().nullable().describe("The age of the oldest message; null without one."),
    budgetReachMs: z
      .number()
      .nullable()
      .describe("How far back a full budget would reach at the rate so far."),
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
  if (!dryRun) await managed(context, request, change);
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
  answer: { status: 200, description: "What the change does.", body: changeSchema },
} as const;

export const retentionRoutes: readonly Route[] = [
  route({
    operationId: "listRetention",
    method: "GET",
    path: "/retention",
    tag: "topics",
    summary: "Lists the retention rules, with what each keeps",
    requires: "monitor",
    query: { filter: z.string().optional().describe("Only the rule of exactly this filter."), consistency },
    answer: {
      status: 200,
      description: "The rules by their filters, and this member's limits for other topics.",
      body: z
        .object({
          rules: z.array(listedRule),
          defaults: z
            .object({ ageMs: positive, bytes: positive })
            .describe("The node's limits for topics without a rule."),
        })
        .meta({ id: "RetentionRules" }),
    },
    errors: ["no_leader"],
    async handle({ query }, context) {
      await awaitConsistency(context, query);
      const { retention } = context.ofMember();
      const rules = (await retention.rules())
        .filter(({ rule }) => query.filter === undefined || rule.filter === query.filter)
        .map(({ rule, ...figures }) => ({ ...ruleJson(rule), ...figures }));
      const { ageMs, bytes } = retention.defaults;
      return { rules, defaults: { ageMs, bytes } };
    },
  }),

  route({
    ...BOTH_CHANGES,
    operationId: "setRetention",
    method: "PUT",
    summary: "Adds the retention rule of a filter, or replaces it whole",
    body: ruleBody,
    errors: ["invalid_filter", "too_many_rules", "upgrade_pending", ...WRITE_ERRORS],
    handle: (call, context) =>
      carryOut(call, context, { kind: "set-retention", rule: ruleOf(call.query.filter, call.body) }),
  }),

  route({
    ...BOTH_CHANGES,
    operationId: "removeRetention",
    method: "DELETE",
    summary: "Removes a retention rule; its topics fall to the next rule, or to the node's limits",
    errors: ["invalid_filter", "rule_not_found", "upgrade_pending", ...WRITE_ERRORS],
    handle: (call, context) =>
      carryOut(call, context, { kind: "remove-retention", filter: call.query.filter }),
  }),

  // The preview is a separate route, not a dry-run flag on PATCH /topic: an older node behind the same
  // address would ignore the flag and apply the change.
  route({
    operationId: "previewTopicRetention",
    method: "GET",
    path: "/retention/preview",
    atOnce: 2,
    tag: "topics",
    summary: "Counts the messages that this retention of a topic's own would remove",
    requires: "admin",
    query: {
      topic: z.string().min(1).describe("The topic whose retention would change."),
      ageMs: positive.optional().describe("Left out, the age of its rule or of the node holds."),
      bytes: positive.optional().describe("The most bytes that the topic would keep."),
    },
    answer: {
      status: 200,
      description: "As counted by this member.",
      body: z.object({ removes: removesSchema }).meta({ id: "RetentionPreview" }),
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
      "Makes all members remove now what they have postponed after a change of their settings or of the clock",
    requires: "admin",
    query: { dryRun: changeQuery.dryRun },
    answer: {
      status: 200,
      description: "What was postponed.",
      body: z
        .object({
          dryRun: z.boolean(),
          members: z.array(
            z.object({
              node: z.string(),
              messages: count,
              bytes: count.describe("Of payloads."),
              leftMs: count.describe("The running time after which it would have gone ahead by itself."),
              cause: z.string(),
            }),
          ),
          unanswered: z.array(z.string()).describe("Members that are down, or of an older release."),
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
    summary: "Tells which retention holds for a topic, and where it comes from",
    requires: "monitor",
    query: { topic: z.string().min(1).describe("It need not exist."), consistency },
    answer: {
      status: 200,
      description: "The retention in force.",
      body: inForceSchema
        .extend({
          topic: z.string(),
          overridden: z.array(ruleSchema).describe("The other rules that match, the most specific first."),
        })
        .meta({ id: "RetentionReason" }),
    },
    errors: ["invalid_topic", "no_leader"],
    async handle({ query }, context) {
      const { topic } = query;
      assertStored(topic);
      await awaitConsistency(context, query);
      const retention = context.ofMember().retention.of(topic);
      return { topic, ...inForceJson(retention), overridden: retention.overridden.map(ruleJson) };
    },
  }),
];
