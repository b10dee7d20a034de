/** The subcommands of `jangada consumer` and `jangada share` that list, show, redrive and discard failed jobs. */

import { consumerRoute } from "../../../clients/js/src/administration/consumers.ts";
import { JOB, type RouteOf } from "../../../clients/js/src/administration/failed-jobs.ts";
import { hasCode, JangadaError } from "../../../clients/js/src/base/errors.ts";
import type { Shape } from "../../../clients/js/src/base/shape.ts";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { quoted } from "../../../common/format.ts";
import { ConfigError } from "../../base/errors.ts";
import { formatFields, timeText } from "../base/describe.ts";
import { ClientFailure } from "../base/failure.ts";
import { counted, note, report } from "../base/output.ts";
import { reportUnchanged } from "../base/repeats.ts";
import type { Verb } from "../base/verbs.ts";
import { call, rowsOf } from "../remote/api.ts";

/**
 * Request options with a long timeout, because the node may scan a million dead letters, to find one by
 * message id or to check that it can deliver them.
 */
const SEARCH = { responseMsMax: 120_000 } as const;
const ACT = { ...SEARCH, body: {} } as const;

type Run = Verb<{ readonly json?: boolean; readonly all?: boolean }>["run"];

function whenText({ state, diedAt, nextAttemptAt }: Wire.FailedJob): string {
  if (typeof diedAt === "number") return `died ${timeText(diedAt)}`;
  return typeof nextAttemptAt === "number" ? `next ${timeText(nextAttemptAt)}` : state;
}

/**
 * Runs `act` for each id. A job that cannot be acted on does not keep the others from their turn, so that a
 * repeated command gets past the jobs that it has dealt with. The command fails at the end.
 */
async function eachJob(
  ids: readonly string[],
  action: "redrive" | "discard",
  act: (id: string) => Promise<void>,
): Promise<void> {
  const failed: JangadaError[] = [];
  for (const id of ids)
    try {
      await act(id);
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

interface JobVerbs {
  readonly listJobs: (list: "failing" | "dead") => Run;
  readonly showJob: Run;
  readonly redrive: Run;
  readonly discard: Run;
}

/** Returns the subcommands of `command`, whose first argument names a consumer or a group. */
export function jobVerbs(command: "consumer" | "share", routeOf: RouteOf): JobVerbs {
  /** Rejects "", "." and "..". URL normalization could turn the path into the route that acts on all dead letters. */
  function checkIds(name: string, ids: readonly string[]): void {
    const id = ids.find((it) => /^\.{0,2}$/.test(it));
    if (id !== undefined)
      throw new ConfigError(
        `${JSON.stringify(id)} is not an id; jangada ${command} dead ${quoted(name)} lists the ids`,
      );
  }

  function post<Body extends object>(
    base: URL,
    name: string,
    rest: string,
    shape: NoInfer<Partial<Shape<Body>>>,
  ): Promise<Body> {
    const { path, ...query } = routeOf(name, rest);
    return call<Body>(base, `POST ${path}`, shape, { ...ACT, ...query });
  }

  const steer = (base: URL, name: string, id: string, action: string): Promise<Wire.FailedJob> =>
    post<Wire.FailedJob>(base, name, `/jobs/${encodeURIComponent(id)}/${action}`, JOB);

  return {
    listJobs:
      (list) =>
      async (base, [name = ""], given) => {
        for await (const job of rowsOf<Wire.FailedJob>(
          base,
          { ...routeOf(name, `/${list}`), field: "jobs" },
          JOB,
        ))
          await report(given, job, [
            [job.id, job.topic, `attempts ${job.tries ?? job.attempts}`, whenText(job), job.reason],
          ]);
      },

    async showJob(base, [name = "", id = ""], given) {
      checkIds(name, [id]);
      const { path, ...query } = routeOf(name, `/jobs/${encodeURIComponent(id)}`);
      const job = await call<Wire.JobWithMessage>(base, `GET ${path}`, JOB, { ...SEARCH, ...query });
      const { message, preview: _part, ...rest } = job;
      const { id: _id, topic: _topic, ...own } = message;
      const set = Object.entries({ ...rest, ...own }).filter(([, value]) => value !== null);
      await report(given, job, formatFields(Object.fromEntries(set)));
    },

    async redrive(base, [name = "", ...ids], given) {
      checkIds(name, ids);
      if (ids.length > 0)
        return eachJob(ids, "redrive", async (id) => {
          const job = await steer(base, name, id, "redrive");
          await report(given, job, [`offered ${job.id} again`]);
        });
      const response = await post<Wire.Redriven>(base, name, "/redrive", { redriven: "number" });
      await report(given, response, [`offered ${counted(response.redriven, "dead letter")} again`]);
    },

    async discard(base, [name = "", ...ids], given) {
      // Require either ids or `--all`, so that a script with an empty list of ids does not discard everything.
      if (ids.length > 0 === (given.all === true))
        throw new ConfigError(`${command} discard needs either ids, or --all for all dead letters`);
      checkIds(name, ids);
      if (ids.length > 0)
        return eachJob(ids, "discard", async (id) => {
          try {
            const job = await steer(base, name, id, "discard");
            await report(given, job, [`discarded ${job.id}`]);
          } catch (failure) {
            if (!hasCode(failure, "job_not_found")) throw failure;
            await reportUnchanged(given, `${name} has no unfinished job and no dead letter ${id}`);
          }
        });
      const response = await post<Wire.Discarded>(base, name, "/discard", { discarded: "number" });
      await report(given, response, [`discarded ${counted(response.discarded, "dead letter")}`]);
    },
  };
}

export const { listJobs, showJob, redrive, discard } = jobVerbs("consumer", consumerRoute);
