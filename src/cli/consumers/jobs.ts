/** The `jangada consumer` subcommands that list, show, redrive and discard failed jobs and dead letters. */

import { JOB } from "../../../clients/js/src/administration/consumers.js";
import { hasCode, JangadaError } from "../../../clients/js/src/base/errors.js";
import { consumerPath } from "../../../clients/js/src/jobs/pulling.js";
import type * as Wire from "../../../clients/js/src/wire.js";
import { ConfigError } from "../../base/errors.js";
import { formatFields, timeText } from "../base/describe.js";
import { ClientFailure } from "../base/failure.js";
import { counted, note, report } from "../base/output.js";
import { reportUnchanged } from "../base/repeats.js";
import type { Verb } from "../base/verbs.js";
import { call, rowsOf } from "../remote/api.js";

/**
 * Request options with a long timeout, because the node may scan a million dead letters, to find one by
 * message id or to check that it can deliver them.
 */
const SEARCH = { responseMsMax: 120_000 } as const;
const ACT = { ...SEARCH, body: {} } as const;

type Run = Verb<{ readonly json?: boolean; readonly all?: boolean }>["run"];

function jobPath(name: string, id: string, act = ""): string {
  // Reject "", "." and "..". URL normalization could turn the path into the route that acts on all dead
  // letters.
  if (/^\.{0,2}$/.test(id))
    throw new ConfigError(`${JSON.stringify(id)} is not an id; jangada consumer dead ${name} lists the ids`);
  return consumerPath(name, `/jobs/${encodeURIComponent(id)}${act}`);
}

function whenText({ state, diedAt, nextAttemptAt }: Wire.FailedJob): string {
  if (typeof diedAt === "number") return `died ${timeText(diedAt)}`;
  return typeof nextAttemptAt === "number" ? `next ${timeText(nextAttemptAt)}` : state;
}

export function listJobs(list: "failing" | "dead"): Run {
  return async (base, [name = ""], given) => {
    const path = consumerPath(name, `/${list}`);
    for await (const job of rowsOf<Wire.FailedJob>(base, { path, field: "jobs" }, JOB))
      await report(given, job, [[job.id, job.topic, `attempts ${job.attempts}`, whenText(job), job.reason]]);
  };
}

export const showJob: Run = async (base, [name = "", id = ""], given) => {
  const job = await call<Wire.JobWithMessage>(base, `GET ${jobPath(name, id)}`, JOB, SEARCH);
  const { message, preview: _part, ...rest } = job;
  const { id: _id, topic: _topic, ...own } = message;
  const set = Object.entries({ ...rest, ...own }).filter(([, value]) => value !== null);
  await report(given, job, formatFields(Object.fromEntries(set)));
};

/**
 * Runs `act` for each id. A job that cannot be acted on does not keep the others from their turn, so that a
 * repeated command gets past the jobs that it has dealt with. The command fails at the end.
 */
async function eachJob(
  name: string,
  ids: readonly string[],
  action: "redrive" | "discard",
  act: (path: string, id: string) => Promise<void>,
): Promise<void> {
  const jobs = ids.map((id) => ({ id, path: jobPath(name, id, `/${action}`) }));
  const failed: JangadaError[] = [];
  for (const { id, path } of jobs)
    try {
      await act(path, id);
    } catch (failure) {
      if (ids.length === 1 || !(failure instanceof JangadaError && failure.code.startsWith("job_")))
        throw failure;
      note(`${id}: ${failure.message}`);
      failed.push(failure);
    }
  const [first] = failed;
  if (first !== undefined)
    throw new ClientFailure(
      first.code,
      `could not ${action} ${failed.length} of ${counted(ids.length, "job")}`,
    );
}

export const redrive: Run = async (base, [name = "", ...ids], given) => {
  if (ids.length > 0)
    return eachJob(name, ids, "redrive", async (path) => {
      const job = await call<Wire.FailedJob>(base, `POST ${path}`, JOB, ACT);
      await report(given, job, [`offered ${job.id} again`]);
    });
  const path = consumerPath(name, "/redrive");
  const response = await call<Wire.Redriven>(base, `POST ${path}`, { redriven: "number" }, ACT);
  await report(given, response, [`offered ${counted(response.redriven, "dead letter")} again`]);
};

export const discard: Run = async (base, [name = "", ...ids], given) => {
  // Require either ids or `--all`, so that a script with an empty list of ids does not discard everything.
  if (ids.length > 0 === (given.all === true))
    throw new ConfigError("consumer discard needs either ids, or --all for all dead letters");
  if (ids.length > 0)
    return eachJob(name, ids, "discard", async (path, id) => {
      try {
        const job = await call<Wire.FailedJob>(base, `POST ${path}`, JOB, ACT);
        await report(given, job, [`discarded ${job.id}`]);
      } catch (failure) {
        if (!hasCode(failure, "job_not_found")) throw failure;
        await reportUnchanged(given, `${name} has no unfinished job and no dead letter ${id}`);
      }
    });
  const path = consumerPath(name, "/discard");
  const response = await call<Wire.Discarded>(base, `POST ${path}`, { discarded: "number" }, ACT);
  await report(given, response, [`discarded ${counted(response.discarded, "dead letter")}`]);
};
