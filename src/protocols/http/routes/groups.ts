/**
 * The /share routes, which show, create, move and remove one shared subscription. Those for its failed messages
 * are in group-jobs.ts.
 */
import * as z from "zod";
import { isGroupName, isUserName } from "../../../base/access/check.ts";
import { invalid } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { describeGroup, settingsOf } from "../../../services/overview/clients/shares.ts";
import { nameOfGroup } from "../../../services/shared-subscriptions/group-status.ts";
import { SKIP_COUNTS_SINCE } from "../../../state-machine/cluster-version.ts";
import { problemOfFilter } from "../../../state-machine/consumers/consumer-view.ts";
import type { SharedGroupView } from "../../../state-machine/shared-subscriptions/group-view.ts";
import { maySeeGroup } from "../access/readable-topics.ts";
import { accessError } from "../access/requirement.ts";
import { awaitConsistency, consistency } from "../consistency.ts";
import { type HttpContext, identityOf, requestPermissionsOf, submitAsAdmin } from "../context.ts";
import {
  existingGroup,
  findGroup,
  type GroupName,
  groupQuery,
  parseGroup,
} from "../shared-subscriptions/group-access.ts";
import { groupDetailsSchema } from "../shared-subscriptions/group-json.ts";
import { START_FORMS, startPositionOf, startSchema } from "../stream/start-position.ts";
import { type Call, type Json, positive, type Route, route, WRITE_ERRORS } from "./route.ts";

type Details = Json<typeof groupDetailsSchema>;

const CHANGE_ERRORS = ["invalid_filter", ...WRITE_ERRORS] as const;

const workersSchema = z
  .array(
    z
      .string()
      .refine((name) => isUserName(name) || isGroupName(name), "must be the name of a user or a @group"),
    `must be a list of up to ${limits.consumerWorkersMax} users and groups, such as ["ana", "@billing"]`,
  )
  .max(limits.consumerWorkersMax)
  .nullish()
  .describe(
    "The users and @groups that may be workers, besides administrators. They still need a grant for the filter. With null or an empty list, any client with that grant may.",
  );

const timeoutSchema = positive
  .max(limits.sharedTimeoutSecondsMax)
  .nullish()
  .describe(
    `How long a worker may hold messages without acknowledging any, before it is disconnected if another is idle. Null for no limit. A new group has ${limits.sharedTimeoutMs / 1_000}.`,
  );

function detailsOf({ broker: { state } }: HttpContext, group: SharedGroupView): Details {
  return { name: nameOfGroup(group), ...settingsOf(state, group.share), ...describeGroup(state, group) };
}

interface Change {
  /** The named workers, or `undefined` to keep them. */
  readonly workers?: readonly string[] | null | undefined;
  /** The timeout, `null` for none, or `undefined` to keep it. */
  readonly timeoutSeconds?: number | null | undefined;
  /** The request's field that says where the group continues, and its value. */
  readonly start: readonly [field: string, given: string | undefined];
}

/** Makes a group permanent, and changes it. */
async function put(
  context: HttpContext,
  { request, reply }: Pick<Call, "request" | "reply">,
  name: GroupName,
  { workers, timeoutSeconds, start: [field, given] }: Change,
): Promise<Details> {
  const { filter } = name;
  const { overview } = context.monitoring;
  const after =
    given === undefined ? null : await startPositionOf(context, reply.raw, [filter], field, given);
  const seek = after === null ? null : { after, messages: await overview.messagesAfter(filter, after) };
  const group = findGroup(context, name);
  const counts =
    after !== null && group !== undefined && context.broker.state.clusterVersion >= SKIP_COUNTS_SINCE;
  const skipped = counts ? await overview.skipped.onDiskOf(group, after) : 0;
  await submitAsAdmin(context, request, {
    kind: "put-group",
    ...name,
    workers: workers === undefined ? null : [...new Set(workers)],
    seek,
    ...(timeoutSeconds !== undefined && { timeoutMs: 1_000 * (timeoutSeconds ?? 0) }),
    ...(skipped > 0 && { skipped }),
  });
  return detailsOf(context, existingGroup(context, name));
}

/** Notes a change in the audit log, and returns the group that it names. */
function begin(context: HttpContext, request: Call["request"], group: string, body: object): GroupName {
  const name = parseGroup(group);
  context.audit.note(request, [
    `group ${JSON.stringify(group)}`,
    ...Object.entries(body).map(([field, value]) => `${field} ${JSON.stringify(value)}`),
  ]);
  return name;
}

export const groupRoutes: readonly Route[] = [
  route({
    operationId: "showGroup",
    method: "GET",
    path: "/share",
    tag: "sessions",
    summary: "Shows one MQTT shared subscription (a group), if the client may read its filter",
    requires: "monitor",
    query: { ...groupQuery, consistency },
    response: { status: 200, description: "The group, which may have ended.", body: groupDetailsSchema },
    errors: ["invalid_filter", "not_authorized", "share_not_found", "no_leader"],
    async handle({ query, request }, context) {
      const name = parseGroup(query.group);
      const permissions = await requestPermissionsOf(context, request);
      await awaitConsistency(context, query);
      if (!maySeeGroup(permissions(), name.filter))
        throw accessError(
          await identityOf(context, request),
          "see this group",
          "that needs permission to read its filter",
        );
      return detailsOf(context, existingGroup(context, name));
    },
  }),

  route({
    operationId: "putGroup",
    method: "PUT",
    path: "/share",
    atOnce: 2,
    tag: "sessions",
    summary:
      "Creates a group that lasts without workers, or makes an existing one last; that keeps its backlog, and its named workers and timeout unless they are given",
    requires: "admin",
    query: groupQuery,
    body: z
      .strictObject({
        from: startSchema
          .optional()
          .describe(`Where a group starts that is new or has ended: ${START_FORMS}. Defaults to \`latest\`.`),
        workers: workersSchema,
        timeoutSeconds: timeoutSchema,
      })
      .meta({ id: "NewShareGroup" }),
    response: { status: 201, description: "The group was created, or had ended.", body: groupDetailsSchema },
    otherResponses: [
      { status: 200, description: "The existing group was updated.", body: groupDetailsSchema },
    ],
    errors: ["invalid_cursor", ...CHANGE_ERRORS],
    async handle(call, context) {
      const { query, body, request, reply } = call;
      const name = begin(context, request, query.group, body);
      const isNew = findGroup(context, name)?.isCollecting !== true;
      const problem = isNew ? problemOfFilter(name.filter) : null;
      if (problem !== null) throw invalid(problem.replace("a consumer", "a group"));
      if (!isNew) reply.code(200);
      const start = ["from", isNew ? body.from : undefined] as const;
      return put(context, call, name, { ...body, start });
    },
  }),

  route({
    operationId: "changeGroup",
    method: "PATCH",
    path: "/share",
    atOnce: 2,
    tag: "sessions",
    summary:
      "Moves a group to replay or skip messages, or changes its named workers or its timeout; it then lasts without workers",
    requires: "admin",
    query: groupQuery,
    body: z
      .strictObject({
        seek: startSchema
          .optional()
          .describe(`Where the group continues: ${START_FORMS}. A replay includes messages with QoS 0.`),
        workers: workersSchema,
        timeoutSeconds: timeoutSchema,
      })
      .meta({ id: "ShareGroupChange" }),
    response: { status: 200, description: "The updated group.", body: groupDetailsSchema },
    errors: ["invalid_cursor", "share_not_found", ...CHANGE_ERRORS],
    async handle(call, context) {
      const { query, body, request } = call;
      const name = begin(context, request, query.group, body);
      existingGroup(context, name);
      return put(context, call, name, { ...body, start: ["seek", body.seek] });
    },
  }),

  route({
    operationId: "deleteGroup",
    method: "DELETE",
    path: "/share",
    tag: "sessions",
    summary:
      "Removes a group, which ends it once it has no workers; for a group that has ended, forgets its counts and dead letters",
    requires: "admin",
    query: groupQuery,
    response: {
      status: 200,
      description: "What is left of the group.",
      body: z
        .object({
          group: groupDetailsSchema
            .nullable()
            .describe(
              "The group if it still has workers, or has ended and has drops or dead letters to show.",
            ),
        })
        .meta({ id: "ShareGroupRemoval" }),
    },
    errors: ["share_not_found", ...CHANGE_ERRORS],
    async handle({ query, request }, context) {
      const name = begin(context, request, query.group, {});
      await submitAsAdmin(context, request, {
        kind: "delete-group",
        group: existingGroup(context, name).number,
      });
      const left = findGroup(context, name);
      return { group: left === undefined ? null : detailsOf(context, left) };
    },
  }),
];
