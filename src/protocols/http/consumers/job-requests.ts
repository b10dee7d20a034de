/** Handles the requests that list, show, redrive and discard the failed jobs of a consumer or a shared subscription. */

import type { IncomingMessage } from "node:http";
import * as z from "zod";
import type { Identity } from "../../../base/access/model.ts";
import { JangadaError } from "../../../base/errors.ts";
import {
  type deadPage,
  type FailedJob,
  type FailedJobSearch,
  findJob,
  isQueued,
  placeOf,
  unhandledLetters,
} from "../../../services/queues/failed-jobs.ts";
import type { JobAction, LetterTarget } from "../../../services/queues/job-queue.ts";
import { assertMaySeePublishers } from "../access/publisher-permission.ts";
import { assertMet } from "../access/requirement.ts";
import { type HttpContext, submitAsAdmin } from "../context.ts";
import { envelopeJson, envelopeSchema } from "../message/envelope.ts";
import { cursorOfKey, keyOfCursor, nextCursor, type PageRequest } from "../request/query.ts";
import { type JobJson, jobJson, jobSchema } from "./job-json.ts";
import { obstacleIn } from "./refused-redrive.ts";

const NUMBER = /^(?:0|[1-9]\d{0,14})$/;
/** The maximum number of failed messages that one page lists. It is low because each can take 20 KB as JSON. */
const PAGE_JOBS_MAX = 200;

export const jobIdParams = { id: z.string().describe("The event id of the message, or of its dead letter.") };

export const JOB_RESPONSES = {
  page: {
    status: 200,
    description: "A page of jobs, oldest first. A page may be short or empty even if more pages follow.",
    body: z.object({ jobs: z.array(jobSchema), next: nextCursor }).meta({ id: "FailedJobPage" }),
  },
  job: {
    status: 200,
    description: "The job.",
    body: jobSchema.extend({ message: envelopeSchema }).meta({ id: "JobWithMessage" }),
  },
  steered: { status: 200, description: "The job as it was before this request.", body: jobSchema },
  discarded: {
    status: 200,
    description: "The number of discarded dead letters.",
    body: z.object({ discarded: z.int().min(0) }).meta({ id: "Discarded" }),
  },
};

interface PublisherRequest {
  readonly publisher: boolean | undefined;
}

interface JobParams {
  readonly params: { readonly id: string };
}

/** Throws unless a client may read the dead letters in `topic`, and their publishers if it asks for those. */
export function assertMayListLetters(
  { gate }: HttpContext,
  identity: Identity,
  topic: string,
  { publisher }: PublisherRequest,
): void {
  assertMet(gate, identity, "read", topic);
  if (publisher) assertMaySeePublishers(gate, identity, [topic]);
}

export async function listJobs(
  search: FailedJobSearch,
  { cursor, limit, publisher }: PageRequest & PublisherRequest,
  pageOf: typeof deadPage,
): Promise<{ jobs: readonly JobJson[]; next: string | null }> {
  const after = Number(keyOfCursor(cursor, (key) => NUMBER.test(key)));
  const { rows, next } = await pageOf(search, {
    after,
    limit: Math.min(limit, PAGE_JOBS_MAX),
    rowOf: (found) => jobJson(search.broker, found, publisher),
  });
  return { jobs: rows, next: next === null ? null : cursorOfKey(String(next)) };
}

export async function showJob(
  search: FailedJobSearch,
  { params: { id }, query: { publisher } }: JobParams & { readonly query: PublisherRequest },
): Promise<z.output<typeof JOB_RESPONSES.job.body>> {
  const { broker } = search;
  const found = await findJob(search, id);
  return {
    ...jobJson(broker, found, publisher),
    message: JSON.parse(envelopeJson(found.message, found.id, broker.state.calendar, publisher)),
  };
}

function isNotFound(error: unknown): boolean {
  return error instanceof JangadaError && error.code === "job_not_found";
}

function assertDeliverable({ broker, queue }: FailedJobSearch, { id, message, letter }: FailedJob): void {
  const obstacle = queue().obstacleTo(message, letter !== null, broker.nowMs());
  if (obstacle !== null) throw undeliverable(id, obstacle);
}

function undeliverable(id: string, obstacle: string): JangadaError {
  return new JangadaError("job_undeliverable", `${id} was not redriven, because ${obstacle}`);
}

async function targetOf(search: FailedJobSearch, found: FailedJob): Promise<number | LetterTarget> {
  if (found.job !== null) return found.job.number;
  const { letter, message } = found;
  const place = await placeOf(search, letter);
  const { name } = message.topic;
  return { place, letter, topic: { name, id: (search.broker.topics.get(name) ?? letter.topic).id } };
}

/** Redrives or discards one job, and returns it as it was before. */
export async function steerJob(
  context: HttpContext,
  { params: { id }, request }: JobParams & { readonly request: IncomingMessage },
  search: FailedJobSearch,
  action: JobAction,
): Promise<JobJson> {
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
    const target = await targetOf(search, found);
    await submitAsAdmin(context, request, search.queue().steer(action, target)).catch((error: unknown) => {
      const obstacle = obstacleIn(error);
      throw obstacle === null ? error : undeliverable(found.id, obstacle);
    });
    return json;
  };
  const found = await find();
  try {
    return await steer(found);
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
  // The message may have just moved from the queue to its dead letters, or back because of another redrive.
  // Look it up again, and repeat the command once.
  return steer(await find());
}

export async function discardAll(
  context: HttpContext,
  request: IncomingMessage,
  search: FailedJobSearch,
): Promise<{ discarded: number }> {
  const { counts } = search.queue();
  let discarded = counts?.dead ?? 0;
  if (counts === null) for await (const letters of unhandledLetters(search)) discarded += letters.length;
  await submitAsAdmin(context, request, search.queue().steer("discard", "letters"));
  return { discarded };
}
