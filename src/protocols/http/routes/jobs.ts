/**
 * Routes under /consumers/NAME that list the messages that a consumer has failed to process, and retry or
 * discard them.
 */

import * as z from "zod";
import { JangadaError } from "../../../base/errors.js";
import { limits } from "../../../base/limits/limits.js";
import {
  deadPage,
  type FailedJob,
  type FailedJobSearch,
  failingPage,
  findJob,
  isQueued,
  steerTargetOf,
} from "../../../services/consumers/failed-jobs.js";
import { obstacleTo } from "../../../services/consumers/obstacles.js";
import { deadTopicOf } from "../../../state-machine/consumers/consumer-view.js";
import { assertMaySeePublishers, publisherQuery } from "../access/publisher-permission.js";
import { assertMet } from "../access/requirement.js";
import { awaitConsistency, consistency } from "../consistency.js";
import { consumerParams } from "../consumers/consumer-access.js";
import { type JobJson, jobJson, jobSchema } from "../consumers/job-json.js";
import { type Named, searchOf } from "../consumers/job-search.js";
import { type HttpContext, identityOf, submitAsAdmin } from "../context.js";
import { envelopeJson, envelopeSchema } from "../message/envelope.js";
import { cursorOfKey, keyOfCursor, nextCursor, type PageRequest, pageQuery } from "../request/query.js";
import { countSchema, type Route, route, WRITE_ERRORS } from "./route.js";

const NUMBER = /^(?:0|[1-9]\d{0,14})$/;
/**
 * The maximum number of a consumer's failed messages that one page lists. It is low because each can take 20
 * KB as JSON.
 */
const PAGE_JOBS_MAX = 200;
const ACT_ERRORS = ["consumer_not_found", "upgrade_pending", ...WRITE_ERRORS] as const;

const jobParams = {
  ...consumerParams,
  id: z.string().describe("The event id of the message, or of its dead letter."),
};

const pageResponse = {
  status: 200,
  description: "A page of jobs, oldest first. A page may be short or empty even if more pages follow.",
  body: z.object({ jobs: z.array(jobSchema), next: nextCursor }).meta({ id: "FailedJobPage" }),
};

async function listed(
  context: HttpContext,
  call: Named & { readonly query: PageRequest & { readonly publisher: boolean | undefined } },
  pageOf: typeof deadPage,
): Promise<{ jobs: readonly JobJson[]; next: string | null }> {
  const { cursor, limit, publisher } = call.query;
  const after = Number(keyOfCursor(cursor, (key) => NUMBER.test(key)));
  const { rows, next } = await pageOf(searchOf(context, call), {
    after,
    limit: Math.min(limit, PAGE_JOBS_MAX),
    rowOf: (found) => jobJson(context.broker, found, publisher),
  });
  return { jobs: rows, next: next === null ? null : cursorOfKey(String(next)) };
}

function isNotFound(error: unknown): boolean {
  return error instanceof JangadaError && error.code === "job_not_found";
}

function assertDeliverable({ broker, consumer }: FailedJobSearch, { id, message, letter }: FailedJob): void {
  const obstacle = obstacleTo(consumer(), message, letter !== null, broker.nowMs());
  if (obstacle !== null)
    throw new JangadaError("job_undeliverable", `${id} was not redriven, because ${obstacle}`);
}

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
    response: { status: 200, description: "The job as it was before this request.", body: jobSchema },
    errors: ["job_not_found", action === "redrive" ? "job_undeliverable" : "job_queued", ...ACT_ERRORS],
    async handle(call, context) {
      const search = searchOf(context, call);
      const { id } = call.params;
      const find = (): Promise<FailedJob> =>
        findJob(search, id).catch(async (error: unknown) => {
          // A client may take `job_not_found` to mean that the job is gone, as a discard intends.
          const isWaiting = action === "discard" && isNotFound(error) && (await isQueued(search, id));
          throw isWaiting ? new JangadaError("job_queued") : error;
        });
      const steer = async (found: FailedJob): Promise<JobJson> => {
        const json = jobJson(context.broker, found);
        if (action === "redrive") assertDeliverable(search, found);
        if (found.job === null && found.isRedriven) {
          if (action === "discard") throw new JangadaError("job_queued");
          return json;
        }
        const consumer = search.consumer().number;
        const target = await steerTargetOf(search, found);
        await submitAsAdmin(context, call.request, { kind: "steer-job", consumer, action, target });
        return json;
      };
      const found = await find();
      try {
        return await steer(found);
      } catch (error) {
        if (!isNotFound(error)) throw error;
      }
      // The message may have just moved from the consumer's queue to its dead letters, or back because of
      // another redrive. Look it up again, and repeat the command once.
      return steer(await find());
    },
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
    params: consumerParams,
    query: { ...pageQuery, ...publisherQuery },
    response: pageResponse,
    errors: ["consumer_not_found", "no_leader"],
    handle: (call, context) => listed(context, call, failingPage),
  }),

  route({
    operationId: "listDeadLetters",
    method: "GET",
    path: "/consumers/:name/dead",
    tag: "consumers",
    summary:
      "Lists a consumer's dead letters that have not been redriven or discarded; requires permission to read $dead/NAME",
    requires: "admission",
    params: consumerParams,
    query: { ...pageQuery, consistency, ...publisherQuery },
    response: pageResponse,
    errors: ["not_authorized", "consumer_not_found", "no_leader"],
    async handle(call, context) {
      await awaitConsistency(context, call.query);
      const identity = await identityOf(context, call.request);
      const topic = deadTopicOf(call.params.name);
      const assertPermission = (): void => {
        assertMet(context.gate, identity, "read", topic);
        if (call.query.publisher) assertMaySeePublishers(context.gate, identity, [topic]);
      };
      assertPermission();
      // Check the permission again afterwards, because it may be revoked while the dead letters are being
      // read.
      return listed(context, call, deadPage).finally(assertPermission);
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
    response: {
      status: 200,
      description: "The job.",
      body: jobSchema.extend({ message: envelopeSchema }).meta({ id: "JobWithMessage" }),
    },
    errors: ["consumer_not_found", "job_not_found", "no_leader"],
    async handle(call, context) {
      const found = await findJob(searchOf(context, call), call.params.id);
      const { publisher } = call.query;
      return {
        ...jobJson(context.broker, found, publisher),
        message: JSON.parse(envelopeJson(found.message, found.id, context.broker.state.calendar, publisher)),
      };
    },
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
    params: consumerParams,
    response: {
      status: 200,
      description: "The number of discarded dead letters.",
      body: z.object({ discarded: countSchema }).meta({ id: "Discarded" }),
    },
    errors: ACT_ERRORS,
    async handle(call, context) {
      const { number, counts } = searchOf(context, call).consumer();
      const discarded = counts.dead;
      await submitAsAdmin(context, call.request, {
        kind: "steer-job",
        consumer: number,
        action: "discard",
        target: "letters",
      });
      return { discarded };
    },
  }),
];
