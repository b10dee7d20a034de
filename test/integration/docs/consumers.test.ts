/** The commands of docs/background-work.md in one shell, in their order, and its Python worker, beside a real node. */
import { execFile, spawn } from "node:child_process";
import { promisify } from "node:util";
import { expect, it, onTestFinished } from "vitest";
import { quoted } from "../../../clients/format.js";
import { Jangada } from "../../../clients/js/src/index.js";
import { startTestNode } from "../../support/test-node.js";
import { readText } from "../../tidy/source.js";
import { emptyFolder, needs } from "../cli/pseudo-terminal.js";
import { PROGRAM, saying } from "../cli/support.js";
import { addConsumer, askConsumer } from "../clients/consumer-admin.js";
import { commandsIn } from "./doc-commands.js";

const PAGE = readText("docs/background-work.md");
const DOCUMENTED_URL = "http://127.0.0.1:8080";

it("the commands do what the page says", { timeout: 120_000 }, async (context) => {
  needs(context, "curl");
  const { url, close } = await startTestNode();
  onTestFinished(close);
  const lines = commandsIn(PAGE.split("## Webhooks")[0] ?? "").map(({ text }) =>
    text
      .replace("npx jangada", `${quoted(process.execPath)} ${quoted(PROGRAM)}`)
      .replace(DOCUMENTED_URL, url),
  );
  const env = { PATH: process.env["PATH"], JANGADA_URL: url };
  const { stdout } = await promisify(execFile)("sh", ["-ec", lines.join("\n")], { cwd: emptyFolder(), env });
  expect(stdout).toMatch(/\njobs\/mail: hello\n.*"payload":"again".*\{"stale":\[\]\}/s);
  expect(stdout).toMatch(
    /"jangada-reason","exit status 3".*\noffered 1 dead letter again\nbroken\njobs\tactive\tlag 0\t/s,
  );
  expect(stdout).toMatch(/\nlamp\/off\thall\t.*\ncancelled hall of lamp\/off\n$/s);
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
