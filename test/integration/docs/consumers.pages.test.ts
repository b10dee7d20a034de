/** Runs the commands of docs/backends/background-work.md, and its worker docs/recipes/worker.py, against a real node. */
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { startTestNode } from "../../support/test-node.ts";
import { readText } from "../../tidy/source.ts";
import { needs } from "../cli/pseudo-terminal.ts";
import { outcomeOf, saying, standIn } from "../cli/support.ts";
import { addConsumer, askConsumer } from "../clients/consumer-admin.ts";
import { commandsIn } from "./doc-commands.ts";
import { Shell } from "./shell.ts";

const PAGE = readText("docs/backends/background-work.md");
const DOCUMENTED_URL = "http://127.0.0.1:8080";

it("the commands of docs/backends/background-work.md work as documented", {
  timeout: 120_000,
}, async (context) => {
  needs(context, "curl");
  const shell = await Shell.open();
  const printed = await shell.type(commandsIn(PAGE).map(({ text }) => text));
  for (const job of ["welcome Bia", "remind Ana"]) expect(printed).toContain(`\njobs/mail: ${job}\n`);
  expect(printed).toMatch(/"payload":"again".*\{"stale":\[\]\}/s);
  expect(printed).toMatch(/\tjobs\/mail\tattempts 1\tnext \S+\t.*3/);
  expect(printed).toContain("payload: broken");
  expect(printed).toMatch(/\tjobs\/mail\tattempts 2\tdied /);
  expect(printed).toContain("\noffered 1 dead letter again\nbroken\n");
  expect(printed).toContain("discarded 0 dead letters");
  expect(printed).toContain('{"jobs":[],"next":null}');
  expect(printed).toMatch(/"jangada-reason","exit status 3".*\njobs\tactive\tlag 0\t/s);
});

const WORK = "print(topic, payload.decode(), flush=True)";

/** Starts the page's worker, with the Python statement `more` added after it prints a job. */
function pythonWorker(url: string, more: string): ChildProcessWithoutNullStreams {
  const program = readText("docs/recipes/worker.py");
  const changed = program.replace(DOCUMENTED_URL, url).replace(WORK, `${WORK}; ${more}`);
  const worker = spawn("python3", ["-c", changed], { env: { PATH: process.env["PATH"] } });
  onTestFinished(() => void worker.kill("SIGKILL"));
  return worker;
}

it("the Python worker completes jobs, and a job that raises an exception is retried", async (context) => {
  needs(context, "python3");
  const { url, close } = await startTestNode();
  onTestFinished(close);
  await addConsumer(url, "jobs", { maxAttempts: 2 });
  const worker = pythonWorker(url, "1 / len(payload)");
  await new Jangada(url).publishBatch("jobs/mail", ["one", "two"]);
  await saying(worker.stdout, "jobs/mail one\njobs/mail two\n");
  await new Jangada(url).publish("jobs/mail", "");
  const lastError = { message: expect.stringContaining("ZeroDivisionError") };
  await expect
    .poll(() => askConsumer(url, "jobs"))
    .toMatchObject({ done: 2, retried: 1, dead: 1, lastError });
});

it("the Python worker extends a long job's lease, and finishes it despite an outage and SIGTERM", async (context) => {
  needs(context, "python3");
  const { url, close } = await startTestNode();
  onTestFinished(close);
  const link = await cutLink(url);
  await addConsumer(url, "jobs", { ackWaitSeconds: 2 });
  const worker = pythonWorker(link.url, "input()");
  await new Jangada(url).publish("jobs/mail", "long");
  await saying(worker.stdout, "jobs/mail long\n");
  await expect.poll(() => link.passed.filter((body) => body.includes("extend")).length).toBeGreaterThan(3);
  expect(await askConsumer(url, "jobs")).toMatchObject({ open: 1, retried: 0 });
  link.isCut = true;
  worker.kill("SIGTERM");
  worker.stdin.write("\n");
  await expect.poll(() => link.refused.some((body) => body.includes("done"))).toBe(true);
  link.isCut = false;
  expect((await outcomeOf(worker)).code).toBe(0);
  expect(await askConsumer(url, "jobs")).toMatchObject({ done: 1, lag: 0 });
});

/** Starts a proxy for a node that records request bodies, and drops every connection while `isCut` is set. */
async function cutLink(url: string) {
  const link = { url: "", isCut: false, passed: [] as string[], refused: [] as string[] };
  const front = await standIn(async ({ url: path, body }, response) => {
    (link.isCut ? link.refused : link.passed).push(String(body));
    if (link.isCut) return void response.destroy();
    const headers = { "content-type": "application/json" };
    const answer = await fetch(url + path, { method: "POST", headers, body: String(body) });
    response.writeHead(answer.status).end(await answer.text());
  });
  onTestFinished(front.close);
  link.url = front.url;
  return link;
}
