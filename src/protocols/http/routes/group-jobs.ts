/**
 * Routes under /share that list the messages that a shared subscription has failed to process, and retry or
 * discard them. They mirror those of a consumer in jobs.ts.
 */
import * as z from "zod";
import { limits } from "../../../base/limits/limits.ts";
import {
  deadPage,
  type FailedJobSearch,
  failingPage,
  forecastRedrive,
} from "../../../services/queues/failed-jobs.ts";
import type { JobAction } from "../../../services/queues/job-queue.ts";
import { queueOfGroup } from "../../../services/shared-subscriptions/failed-jobs.ts";
import { publisherQuery } from "../access/publisher-permission.ts";
import { maySeeGroup } from "../access/readable-topics.ts";
import { accessError } from "../access/requirement.ts";
import { awaitConsistency, consistency } from "../consistency.ts";
import { mayMonitor } from "../consumers/consumer-access.ts";
import {
  assertMayListLetters,
  discardAll,
  JOB_RESPONSES,
  jobIdParams,
  listJobs,
  showJob,
  steerJob,
} from "../consumers/job-requests.ts";
import { redriveFailure, searchIn } from "../consumers/job-search.ts";
import { type HttpContext, identityOf, submitAsAdmin } from "../context.ts";
import { pageQuery } from "../request/query.ts";
import {
  existingGroup,
  findGroup,
  groupNotFound,
  groupQuery,
  parseGroup,
} from "../shared-subscriptions/group-access.ts";
import { type Call, countSchema, type Route, route, WRITE_ERRORS } from "./route.ts";

type GroupCall = Pick<Call, "request" | "reply"> & { readonly query: { readonly group: string } };

const READ_ERRORS = ["invalid_filter", "share_not_found", "no_leader"] as const;
const ACT_ERRORS = ["invalid_filter", "share_not_found", ...WRITE_ERRORS] as const;

const HOW_TO_LIST =
  "there is no such group, or the client may not read its topic under $dead/$share/, which `jangada share show` names";

function searchOf(context: HttpContext, { query, reply }: GroupCall): FailedJobSearch {
  const name = parseGroup(query.group);
  const { number } = existingGroup(context, name);
  return searchIn(context, reply, () => {
    const group = context.broker.state.shares.byNumber.get(number);
    if (group === undefined) throw groupNotFound(name);
    return queueOfGroup(context.broker, group);
  });
}

/** Like `searchOf`, for a request that changes the group. */
function searchToChange(context: HttpContext, call: GroupCall): FailedJobSearch {
  context.audit.note(call.request, [`group ${JSON.stringify(call.query.group)}`]);
  return searchOf(context, call);
}

function jobActionRoute(action: JobAction, summary: string): Route {
  return route({
    operationId: `${action}GroupJob`,
    method: "POST",
    path: `/share/jobs/:id/${action}`,
    tag: "sessions",
    summary,
    requires: "admin",
    atOnce: limits.httpReadsAtOnce,
    params: jobIdParams,
    query: groupQuery,
    response: JOB_RESPONSES.steered,
    errors: ["job_not_found", action === "redrive" ? "job_undeliverable" : "job_queued", ...ACT_ERRORS],
    handle: (call, context) => steerJob(context, call, searchToChange(context, call), action),
  });
}

export const groupJobRoutes: readonly Route[] = [
  route({
    operationId: "listFailingGroupJobs",
    method: "GET",
    path: "/share/failing",
    tag: "sessions",
    summary: "Lists a group's unfinished messages at which workers have repeatedly disconnected",
    requires: "admin",
    query: { ...groupQuery, ...pageQuery, ...publisherQuery },
    response: JOB_RESPONSES.page,
    errors: READ_ERRORS,
    handle: (call, context) => listJobs(searchOf(context, call), call.query, failingPage),
  }),

  route({
    operationId: "listGroupDeadLetters",
    method: "GET",
    path: "/share/dead",
    tag: "sessions",
    summary:
      "Lists a group's dead letters that have not been redriven or discarded; requires permission to read its `deadTopic`",
    requires: "admission",
    query: { ...groupQuery, ...pageQuery, consistency, ...publisherQuery },
    response: JOB_RESPONSES.page,
    errors: ["not_authorized", ...READ_ERRORS],
    async handle(call, context) {
      const { gate } = context;
      const name = parseGroup(call.query.group);
      await awaitConsistency(context, call.query);
      const identity = await identityOf(context, call.request);
      const permissions = gate.permissionsOf(identity);
      const topic = findGroup(context, name)?.deadTopic;
      // A client that cannot list the group gets one error whether it exists or not, so it cannot probe for names.
      const maySee = mayMonitor(gate, identity) && maySeeGroup(permissions, name.filter);
      if (!maySee && (topic === undefined || !permissions.mayRead(topic)))
        throw accessError(identity, "list the dead letters of this group", HOW_TO_LIST);
      if (topic === undefined) throw groupNotFound(name);
      const assertPermission = (): void => assertMayListLetters(context, identity, topic, call.query);
      assertPermission();
      // Check the permission again afterwards, because it may be revoked while the dead letters are being read.
      return listJobs(searchOf(context, call), call.query, deadPage).finally(assertPermission);
    },
  }),

  route({
    operationId: "showGroupJob",
    method: "GET",
    path: "/share/jobs/:id",
    tag: "sessions",
    summary: "Shows a group's failing message, a message in flight or a dead letter",
    requires: "admin",
    params: jobIdParams,
    query: { ...groupQuery, ...publisherQuery },
    response: JOB_RESPONSES.job,
    errors: ["job_not_found", ...READ_ERRORS],
    handle: (call, context) => showJob(searchOf(context, call), call),
  }),

  jobActionRoute("redrive", "Redrives a group's dead letter, or retries a failing message now"),
  jobActionRoute("discard", "Permanently discards a group's failing message or dead letter"),

  route({
    operationId: "redriveGroup",
    method: "POST",
    path: "/share/redrive",
    tag: "sessions",
    summary: "Redrives a group's dead letters, so that they are delivered again",
    requires: "admin",
    atOnce: limits.httpReadsAtOnce,
    query: groupQuery,
    response: {
      status: 200,
      description: "The number of redriven dead letters. The group can deliver all of them.",
      body: z.object({ redriven: countSchema }).meta({ id: "ShareRedriven" }),
    },
    errors: ["job_undeliverable", ...ACT_ERRORS],
    async handle(call, context) {
      const search = searchToChange(context, call);
      const forecast = await forecastRedrive(search);
      const failure = redriveFailure(forecast);
      if (failure !== null && forecast.deliverable === 0) throw failure;
      const queue = search.queue();
      const redriven = forecast.deliverable;
      await submitAsAdmin(context, call.request, queue.steer("redrive", "letters"));
      if (failure !== null) throw failure;
      return { redriven };
    },
  }),

  route({
    operationId: "discardGroup",
    method: "POST",
    path: "/share/discard",
    tag: "sessions",
    summary: "Permanently discards all of a group's dead letters; redriven ones are not affected",
    requires: "admin",
    query: groupQuery,
    response: JOB_RESPONSES.discarded,
    errors: ACT_ERRORS,
    handle: (call, context) => discardAll(context, call.request, searchToChange(context, call)),
  }),
];
