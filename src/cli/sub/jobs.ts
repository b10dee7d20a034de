/**
 * Fetches messages (jobs) from a work queue on the broker and acknowledges them, for
 * `jangada sub --consumer`. It uses the `@jangada/client` library, with the CLI's own code for sending HTTP
 * requests.
 */

import type { JangadaError } from "../../../clients/js/src/base/errors.ts";
import { retrying } from "../../../clients/js/src/base/retry.ts";
import { type JobAck, RELEASE } from "../../../clients/js/src/jobs/leases.ts";
import {
  consumerPath,
  type HeldJob,
  type JobSource,
  pullJobs,
} from "../../../clients/js/src/jobs/pulling.ts";
import { json } from "../../../clients/js/src/requests/managing.ts";
import { note, oneLine } from "../base/output.ts";
import { requestOnce, SILENCE_MS_MAX } from "../remote/http.ts";
import { isWorthRetrying, retryWaitMs } from "../remote/http-failure.ts";

/**
 * How long the worker keeps retrying one request that acknowledges jobs. During shutdown, the shorter
 * `STOPPING_ACK_MS_MAX` applies instead.
 */
const ACK_MS_MAX = 60_000;
const STOPPING_ACK_MS_MAX = 3_000;

export interface Work {
  readonly base: URL;
  readonly consumer: string;
  /** The number of jobs after which the worker exits (`--count`). */
  readonly count: number;
}

/**
 * Fetches jobs from the node's queue named `consumer`, and yields them until `signal` is aborted. `max`
 * returns how many jobs to ask for in the next request. Throws `JangadaError` on an error that is not
 * retryable.
 */
export function jobsOf(
  { base, consumer }: Work,
  max: () => number,
  signal: AbortSignal,
  shared: Pick<JobSource, "coordinator" | "onEmpty"> = {},
): AsyncGenerator<HeldJob> {
  const path = consumerPath(consumer);
  let hasResponded = false;
  const source: JobSource = {
    ...shared,
    async pull(wait) {
      const query = { max: max(), wait };
      const responseMsMax = wait * 1_000 + SILENCE_MS_MAX;
      return requestOnce(base, {
        method: "POST",
        path: `${path}/pull`,
        query,
        signal,
        responseMsMax,
      });
    },
    async ack(acks, extension) {
      const startMs = performance.now();
      const { signal: ackSignal, responseMsMax = SILENCE_MS_MAX } = extension ?? {};
      const request = { path: `${path}/ack`, ...json(acks), signal: ackSignal, responseMsMax };
      const waitMs = (failure: JangadaError, attempt: number): number | undefined => {
        const isInTime = performance.now() - startMs < (signal.aborted ? STOPPING_ACK_MS_MAX : ACK_MS_MAX);
        return isInTime && isWorthRetrying(failure, true)
          ? Math.min(retryWaitMs(attempt, failure.retryAfterMs), extension?.pauseMsMax ?? ACK_MS_MAX)
          : undefined;
      };
      return retrying(() => requestOnce(base, { method: "POST", ...request }), { waitMs }, ackSignal);
    },
    onOpen() {
      hasResponded = true;
    },
    onLost(attempt, failure) {
      if (!isWorthRetrying(failure, hasResponded)) throw failure;
      note(`${oneLine(failure.message)}; trying again`);
      return retryWaitMs(attempt, failure.retryAfterMs);
    },
  };
  return pullJobs(source, signal);
}

/**
 * Reports a job's outcome to the node, and warns if the job may be redelivered. Resolves with whether a node
 * confirmed the request. Never rejects.
 */
export async function acknowledgeJob(job: HeldJob, given: JobAck): Promise<boolean> {
  try {
    if (!(await job.acknowledge(given)) && given !== RELEASE)
      note(`${describeJob(job)}: its lease had expired before the acknowledgement, so it may come again`);
    return true;
  } catch (failure) {
    const reason = failure instanceof Error ? failure.message : String(failure);
    note(
      `${describeJob(job)}: the acknowledgement was not confirmed, so it may come again: ${oneLine(reason)}`,
    );
    return false;
  }
}

export function describeJob({ record, attempt }: HeldJob): string {
  return oneLine(`message ${record.id} of ${record.topic}, attempt ${attempt}`);
}
