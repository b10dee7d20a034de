/**
 * `jangada sub --consumer`: prints the messages of a work queue on the broker. Each is acknowledged only
 * after it has been written to standard output.
 */
import { RELEASE } from "../../../clients/js/src/jobs/leases.ts";
import { deferOutputErrors, printThrough } from "../base/output.ts";
import { acknowledgeJob, jobsOf, type Work } from "./jobs.ts";
import type { LineOf } from "./sub-lines.ts";

const PULL_MAX = 100;

/**
 * Prints and acknowledges jobs until `work.count` is reached, the output closes or `signal` is aborted.
 * Resolves with the exit code.
 */
export async function printJobs(work: Work, lineOf: LineOf, signal: AbortSignal): Promise<number> {
  // Do not exit at once if the reader of standard output goes away. Jobs that were fetched but not printed
  // must first be returned to the queue.
  deferOutputErrors();
  let left = work.count;
  let code = 0;
  let acknowledged: Promise<void> = Promise.resolve();
  for await (const job of jobsOf(work, () => Math.min(left, PULL_MAX), signal)) {
    const outcome = await printThrough(lineOf(job.record), signal);
    if (outcome === "failed") code = 1;
    // Do not await the acknowledgement, so that jobs that were fetched together are acknowledged in a single
    // request.
    acknowledged = acknowledgeJob(job, outcome === "written" ? { outcome: "done" } : RELEASE).then(
      (isTaken) => {
        if (!isTaken) code = 1;
      },
    );
    left -= 1;
    if (outcome !== "written" || left === 0) break;
  }
  await acknowledged;
  return code;
}
