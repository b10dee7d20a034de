/**
 * `jangada sub --consumer`: prints each job, and acknowledges it once its line has been written to standard
 * output.
 */
import { RELEASE } from "../../../clients/js/src/leases.js";
import { deferOutputErrors, printThrough } from "../base/output.js";
import { acknowledgeJob, jobsOf, type Work } from "./jobs.js";
import type { LineOf } from "./sub-lines.js";

const PULL_MAX = 100;

/**
 * Prints and acknowledges jobs until `work.count` is reached, the output closes or `signal` is aborted.
 * Resolves with the exit code.
 */
export async function printJobs(work: Work, lineOf: LineOf, signal: AbortSignal): Promise<number> {
  // Do not exit on a closed pipe before the unprinted jobs have been returned to the consumer.
  deferOutputErrors();
  let left = work.count;
  let code = 0;
  let acknowledged: Promise<void> = Promise.resolve();
  for await (const job of jobsOf(work, () => Math.min(left, PULL_MAX), signal)) {
    const outcome = await printThrough(lineOf(job.record), signal);
    if (outcome === "failed") code = 1;
    // Do not await, so that the acknowledgements for one pull are batched in one request.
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
