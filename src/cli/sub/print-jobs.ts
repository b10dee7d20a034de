/** `jangada sub --consumer`: prints each job, and acknowledges it once the system has taken its line. */
import { GIVE_BACK } from "../../../clients/js/src/leases.js";
import { deferOutputErrors, printThrough } from "../base/output.js";
import { answer, jobsOf, type Work } from "./jobs.js";
import type { LineOf } from "./sub-lines.js";

const PULL_MAX = 100;

/** Resolves with the exit code. */
export async function printJobs(work: Work, lineOf: LineOf, signal: AbortSignal): Promise<number> {
  // A closed pipe must not end the program before the other jobs are given back.
  deferOutputErrors();
  let left = work.count;
  let code = 0;
  let answered: Promise<void> = Promise.resolve();
  for await (const job of jobsOf(work, () => Math.min(left, PULL_MAX), signal)) {
    const outcome = await printThrough(lineOf(job.record), signal);
    if (outcome === "failed") code = 1;
    // Not awaited, so that the answers of one pull share a request.
    answered = answer(job, outcome === "written" ? { outcome: "done" } : GIVE_BACK).then((isTaken) => {
      if (!isTaken) code = 1;
    });
    left -= 1;
    if (outcome !== "written" || left === 0) break;
  }
  await answered;
  return code;
}
