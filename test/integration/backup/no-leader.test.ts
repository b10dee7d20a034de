/** Tests what `jangada backup` and the other commands advise when the node has no leader. */
import { join } from "node:path";
import { expect, it } from "vitest";
import { testDirectory } from "../../support/cleanup.ts";
import { readText } from "../../tidy/source.ts";
import { run } from "../cli/in-process.ts";
import { node, problem } from "../cli/support.ts";

/** The two error messages in which a node suggests a local read. They are read from the source code so that they stay current. */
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
])("without a leader, jangada %s advises only a retry, because it has no --local flag", async (line) => {
  for (const detail of DETAILS) expect((await withoutLeader(line, detail)).stderr).toMatch(/; retry\n$/);
});

it.each(["cluster status", "sessions ls", "sessions show a", "topics ls", "topics show a"])(
  "without a leader, jangada %s suggests --local, and that flag makes it read locally",
  async (line) => {
    for (const detail of DETAILS)
      expect((await withoutLeader(line, detail)).stderr).toMatch(/; retry, or ask with --local\n$/);
    expect((await withoutLeader(`${line} --local`, "")).request).toContain("consistency=local");
  },
);
