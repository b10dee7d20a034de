/** The commands of docs/background-work.md in one shell, in their order, and its Python worker, beside a real node. */
import { spawn } from "node:child_process";
import { expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.js";
import { findProgram } from "../../../load/lib/paths.js";
import { startTestNode } from "../../support/test-node.js";
import { readText } from "../../tidy/source.js";
import { needs } from "../cli/pseudo-terminal.js";
import { saying } from "../cli/support.js";
import { addConsumer, askConsumer } from "../clients/consumer-admin.js";
import { commandsIn } from "./doc-commands.js";
import { Shell } from "./shell.js";

const PAGE = readText("docs/background-work.md");
const DOCUMENTED_URL = "http://127.0.0.1:8080";

it("the commands do what the page says", { timeout: 120_000 }, async (context) => {
  needs(context, "curl");
  if (findProgram("mosquitto_pub") === null) context.skip("mosquitto_pub is not installed here");
  const shell = await Shell.open();
  const printed = await shell.type(commandsIn(PAGE).map(({ text }) => text));
  for (const job of ["welcome Bia", "remind Ana"]) expect(printed).toContain(`\njobs/mail: ${job}\n`);
  expect(printed).toMatch(/"payload":"again".*\{"stale":\[\]\}/s);
  expect(printed).toMatch(
    /"jangada-reason","exit status 3".*\noffered 1 dead letter again\nbroken\njobs\tactive\tlag 0\t/s,
  );
  expect(printed).toMatch(/\nlamp\/off\thall\t.*\ncancelled hall of lamp\/off\n.*"key":"hall".*"count":1/s);
  const waiting = await shell.type(["npx jangada delayed ls lamp/off"]);
  expect(waiting).toMatch(/^lamp\/off\t.*\nlamp\/off\thall\t.*\n$/);
});

it("the Python worker has ten lines, and does its jobs", async (context) => {
  needs(context, "python3");
  const { url, close } = await startTestNode();
  onTestFinished(close);
  const program = /```python\n(.*?)\n```/s.exec(PAGE)?.[1] ?? "";
  expect(program.split("\n").length).toBeLessThanOrEqual(10);
  await addConsumer(url, "jobs");
  const worker = spawn("python3", ["-c", program.replace(DOCUMENTED_URL, url)], {
    env: { PATH: process.env["PATH"] },
  });
  onTestFinished(() => void worker.kill("SIGKILL"));
  await new Jangada(url).publishBatch("jobs/mail", ["one", "two"]);
  await saying(worker.stdout, "jobs/mail one\njobs/mail two\n");
  await expect.poll(() => askConsumer(url, "jobs"), { timeout: 10_000 }).toMatchObject({ done: 2, lag: 0 });
});
