/** The verbs of `jangada consumer` for jobs that have failed: lists, and acts on one job or on all dead letters. */
import { consumerPath } from "../../../clients/js/src/pulling.js";
import { ConfigError } from "../../base/errors.js";
import { report } from "../access/api.js";
import { print } from "../base/output.js";
import type { Verb } from "../base/verbs.js";
import { described, rowsOf, timeText } from "../remote/answers.js";
import { address, type Fields, fieldsOf, jsonOf, request } from "../remote/http.js";
import { explained, withJson } from "./api.js";

/** The node may have to read a million dead letters to find one by its message's id. */
const SEARCH_MS_MAX = 120_000;

type Run = Verb<{ readonly json?: boolean; readonly all?: boolean }>["run"];

function jobPath(name: string, id: string, act = ""): string {
  // A URL would resolve these as steps of its path, and reach the route for all dead letters.
  if (/^\.{0,2}$/.test(id))
    throw new ConfigError(`${JSON.stringify(id)} is no id; jangada consumer dead ${name} lists the ids`);
  return consumerPath(name, `/jobs/${encodeURIComponent(id)}${act}`);
}

function tooOld(failure: unknown, base: URL): never {
  throw explained(failure, base, "routes for single jobs");
}

async function ask(base: URL, path: string, method: "GET" | "POST"): Promise<Fields> {
  const parts = method === "GET" ? {} : withJson(method, {});
  const text = await request(address(base, path), parts, SEARCH_MS_MAX).catch((it) => tooOld(it, base));
  return fieldsOf(jsonOf(text));
}

function whenText({ state, diedAt, nextAttemptAt }: Fields): string {
  if (typeof diedAt === "number") return `died ${timeText(diedAt)}`;
  return typeof nextAttemptAt === "number" ? `next ${timeText(nextAttemptAt)}` : String(state);
}

export function listJobs(list: "failing" | "dead"): Run {
  return async (base, [name = ""], given) => {
    try {
      for await (const job of rowsOf(base, "jobs", {}, consumerPath(name, `/${list}`))) {
        const { id, topic, attempts, reason } = job;
        await report(given, job, [[id, topic, `attempts ${attempts}`, whenText(job), reason].map(String)]);
      }
    } catch (failure) {
      tooOld(failure, base);
    }
  };
}

export const showJob: Run = async (base, [name = "", id = ""], given) => {
  const job = await ask(base, jobPath(name, id), "GET");
  if (given.json === true) return report(given, job, []);
  const { message, preview: _part, ...rest } = job;
  const { id: _id, topic: _topic, ...own } = fieldsOf(message);
  const set = Object.entries({ ...rest, ...own }).filter(([, value]) => value !== null);
  await print(described(Object.fromEntries(set), ""));
};

const lettersText = (count: unknown): string => (count === 1 ? "1 dead letter" : `${count} dead letters`);

export const redrive: Run = async (base, [name = "", ...ids], given) => {
  for (const path of ids.map((id) => jobPath(name, id, "/redrive"))) {
    const job = await ask(base, path, "POST");
    await report(given, job, [`offered ${job["id"]} again`]);
  }
  if (ids.length > 0) return;
  const text = await request(address(base, consumerPath(name, "/redrive")), withJson("POST", {}));
  const answer = fieldsOf(jsonOf(text));
  await report(given, answer, [`offered ${lettersText(answer["redriven"])} again`]);
};

export const discard: Run = async (base, [name = "", ...ids], given) => {
  // A script whose list of ids comes out empty must not discard everything.
  if (ids.length > 0 === (given.all === true))
    throw new ConfigError("consumer discard needs either ids, or --all for all dead letters");
  for (const path of ids.map((id) => jobPath(name, id, "/discard"))) {
    const job = await ask(base, path, "POST");
    await report(given, job, [`discarded ${job["id"]}`]);
  }
  if (ids.length > 0) return;
  const answer = await ask(base, consumerPath(name, "/discard"), "POST");
  await report(given, answer, [`discarded ${lettersText(answer["discarded"])}`]);
};
