/**
 * Searches the failed jobs of a consumer or a shared subscription for an HTTP request, and reports those that a
 * redrive cannot deliver.
 */

import type { FastifyReply } from "fastify";
import { formatCount } from "../../../../common/format.ts";
import { systemScheduler } from "../../../../common/scheduler.ts";
import { JangadaError } from "../../../base/errors.ts";
import { REFUSED_QUEUE } from "../../../base/topic-names/topic-name.ts";
import { queueOfConsumer } from "../../../services/consumers/failed-jobs.ts";
import { queueOfRefusals } from "../../../services/consumers/refused-letters.ts";
import type { FailedJobSearch, RedriveForecast } from "../../../services/queues/failed-jobs.ts";
import type { JobQueue } from "../../../services/queues/job-queue.ts";
import type { HttpContext } from "../context.ts";
import { notFound } from "./consumer-access.ts";

type Reply = Pick<FastifyReply, "raw">;

/** Returns the search for a request to a route below /consumers/NAME. */
export function searchOf(
  context: HttpContext,
  { params: { name }, reply }: { readonly params: { readonly name: string }; readonly reply: Reply },
): FailedJobSearch {
  if (name === REFUSED_QUEUE) return searchIn(context, reply, () => queueOfRefusals(context));
  const { consumers } = context;
  const number = consumers.byName(name)?.number;
  return searchIn(context, reply, () => {
    const found = consumers.byName(name);
    if (found === undefined || found.number !== number) throw notFound(name);
    return queueOfConsumer(found);
  });
}

/** Returns a search that ends if the client disconnects. Throws if `queue` does not exist. */
export function searchIn({ broker }: HttpContext, reply: Reply, queue: () => JobQueue): FailedJobSearch {
  queue();
  return {
    broker,
    queue,
    isDue: () => systemScheduler.isDue(),
    async nextTurn() {
      await systemScheduler.nextTurn();
      if (reply.raw.destroyed) throw new JangadaError("overloaded", "the client left during the search");
    },
  };
}

/** Returns the error for a redrive of all dead letters that cannot deliver each of them, or else `null`. */
export function redriveFailure(forecast: RedriveForecast): JangadaError | null {
  const { deliverable, undeliverable, obstacle, removed } = forecast;
  if (undeliverable + removed === 0) return null;
  const letters = (count: number): string => formatCount(count, "dead letter");
  const parts = [deliverable === 0 ? "nothing was redriven" : `offered only ${letters(deliverable)} again`];
  if (undeliverable > 0) {
    const which = undeliverable === 1 ? "it" : "the first";
    parts.push(`kept ${letters(undeliverable)}: ${which} cannot be delivered, because ${obstacle}`);
  }
  if (removed > 0) parts.push(`retention has removed ${letters(removed)}`);
  if (deliverable === 0 && undeliverable === 0) parts.push("discarding all dead letters resets the count");
  return new JangadaError("job_undeliverable", parts.join("; "));
}
