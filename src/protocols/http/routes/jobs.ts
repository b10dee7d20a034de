/**
 * Routes under /consumers/NAME that list the messages that a consumer has failed to process, and retry or
 * discard them.
 */

import { limits } from "../../../base/limits/limits.ts";
import { deadPage, failingPage } from "../../../services/queues/failed-jobs.ts";
import { deadTopicOf } from "../../../state-machine/consumers/consumer-view.ts";
import { publisherQuery } from "../access/publisher-permission.ts";
import { awaitConsistency, consistency } from "../consistency.ts";
import { queueParams } from "../consumers/consumer-access.ts";
import {
  assertMayListLetters,
  discardAll,
  JOB_RESPONSES,
  jobIdParams,
  listJobs,
  showJob,
  steerJob,
} from "../consumers/job-requests.ts";
import { searchOf } from "../consumers/job-search.ts";
import { identityOf } from "../context.ts";
import { pageQuery } from "../request/query.ts";
import { type Route, route, WRITE_ERRORS } from "./route.ts";

const ACT_ERRORS = ["consumer_not_found", ...WRITE_ERRORS] as const;

const jobParams = { ...queueParams, ...jobIdParams };

function jobActionRoute(action: "redrive" | "discard", summary: string): Route {
  return route({
    operationId: `${action}Job`,
    method: "POST",
    path: `/consumers/:name/jobs/:id/${action}`,
    tag: "consumers",
    summary,
    requires: "admin",
    // Limit concurrent requests to save memory. Each one loads a page of the consumer's dead letters while it
    // searches for the requested message.
    atOnce: limits.httpReadsAtOnce,
    params: jobParams,
    response: JOB_RESPONSES.steered,
    errors: ["job_not_found", action === "redrive" ? "job_undeliverable" : "job_queued", ...ACT_ERRORS],
    handle: (call, context) => steerJob(context, call, searchOf(context, call), action),
  });
}

export const jobRoutes: readonly Route[] = [
  route({
    operationId: "listFailingJobs",
    method: "GET",
    path: "/consumers/:name/failing",
    tag: "consumers",
    summary: "Lists a consumer's failed jobs that will be retried",
    requires: "admin",
    params: queueParams,
    query: { ...pageQuery, ...publisherQuery },
    response: JOB_RESPONSES.page,
    errors: ["consumer_not_found", "no_leader"],
    handle: (call, context) => listJobs(searchOf(context, call), call.query, failingPage),
  }),

  route({
    operationId: "listDeadLetters",
    method: "GET",
    path: "/consumers/:name/dead",
    tag: "consumers",
    summary:
      "Lists a consumer's dead letters that have not been redriven or discarded; requires permission to read $dead/NAME",
    requires: "admission",
    params: queueParams,
    query: { ...pageQuery, consistency, ...publisherQuery },
    response: JOB_RESPONSES.page,
    errors: ["not_authorized", "consumer_not_found", "no_leader"],
    async handle(call, context) {
      await awaitConsistency(context, call.query);
      const identity = await identityOf(context, call.request);
      const topic = deadTopicOf(call.params.name);
      const assertPermission = (): void => assertMayListLetters(context, identity, topic, call.query);
      assertPermission();
      // Check the permission again afterwards, because it may be revoked while the dead letters are being
      // read.
      return listJobs(searchOf(context, call), call.query, deadPage).finally(assertPermission);
    },
  }),

  route({
    operationId: "showJob",
    method: "GET",
    path: "/consumers/:name/jobs/:id",
    tag: "consumers",
    summary: "Shows a failing job, a job in progress or a dead letter, with its message",
    requires: "admin",
    params: jobParams,
    query: publisherQuery,
    response: JOB_RESPONSES.job,
    errors: ["consumer_not_found", "job_not_found", "no_leader"],
    handle: (call, context) => showJob(searchOf(context, call), call),
  }),

  jobActionRoute("redrive", "Redrives a dead letter, or retries a failing job now"),
  jobActionRoute("discard", "Permanently discards a failing job or a dead letter"),

  route({
    operationId: "discard",
    method: "POST",
    path: "/consumers/:name/discard",
    tag: "consumers",
    summary: "Permanently discards all of a consumer's dead letters; redriven jobs are not affected",
    requires: "admin",
    params: queueParams,
    response: JOB_RESPONSES.discarded,
    errors: ACT_ERRORS,
    handle: (call, context) => discardAll(context, call.request, searchOf(context, call)),
  }),
];
