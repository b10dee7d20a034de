/** What `jangada backup` and the other commands advise when the node has no leader. */
import { join } from "node:path";
import { expect, it } from "vitest";
import { testDirectory } from "../../support/cleanup.js";
import { readText } from "../../tidy/source.js";
import { run } from "../cli/in-process.js";
import { node, problem } from "../cli/support.js";

/** The two messages in which a node advises a local read, taken from its source so that they stay current. */
const DETAILS = ["cluster/reads.ts", "cluster/member-reports.ts"].map(
  (file) => /"([^"]*consistency=local)"/.exec(readText(file))?.[1] ?? "",
);

/** Runs a command against a node that fails every request with `detail`. Returns the error and the last request. */
async function withoutLeader(line: string, detail: string) {
  const { url, seen } = await node((_request, response) => problem(response, 503, "no_leader", detail));
  const args = line.replace("FILE", join(testDirectory("backup"), "file")).split(" ");
  const { code, stderr } = await run([...args, "--url", url]);
  expect([code, stderr]).toEqual([1, expect.stringContaining("no_leader")]);
  return { stderr, request: seen.at(-1)?.url };
}

it.each([
  "backup FILE",
  "cluster remove 2",
  "consumer ls",
  "delayed ls",
  "retention ls",
  "sessions rm a",
  "topics create a",
  "user ls",
])("jangada %s has no --local, so it only advises a retry", async (line) => {
  for (const detail of DETAILS) expect((await withoutLeader(line, detail)).stderr).toMatch(/; retry\n$/);
});

it.each(["cluster status", "sessions ls", "sessions show a", "topics ls", "topics show a"])(
  "jangada %s advises --local, and reads locally with it",
  async (line) => {
    for (const detail of DETAILS)
      expect((await withoutLeader(line, detail)).stderr).toMatch(/; retry, or ask with --local\n$/);
    expect((await withoutLeader(`${line} --local`, "")).request).toContain("consistency=local");
  },
);
