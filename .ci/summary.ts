/**
 * Prints the summary of a CI run: the slowest test files, the failures, the time of each part, and the line
 * "N passed, N failed, N skipped". Its arguments are the folder that parts.sh has filled, and the script's name. It exits
 * with 1 if a part failed.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";
import type { JsonTestResults } from "vitest/node";

const EXCERPT_LENGTH = 2_000;
const SLOWEST_FILES = 10;
const [results = "", script] = process.argv.slice(2);

type TestFile = JsonTestResults["testResults"][number];
type Test = TestFile["assertionResults"][number] & { readonly file: string };

/** Reads the test files in a part's vitest reports. A report is empty if vitest was killed. */
function readFiles(part: string): TestFile[] {
  return readdirSync(join(results, part))
    .filter((name) => name.startsWith("report-"))
    .map((name) => readFileSync(join(results, part, name), "utf8"))
    .flatMap((report) => (report === "" ? [] : JSON.parse(report).testResults));
}

function testsOf({ name, assertionResults }: TestFile): Test[] {
  return assertionResults.map((test) => ({ file: relative(".", name), ...test }));
}

/** Describes why a part failed. Only the log shows a failed command, a failed hook or an unhandled error. */
function describeFailures(part: string, tests: readonly Test[]): string[] {
  const failed = tests.filter(({ status }) => status === "failed");
  if (failed.length === 0)
    return [`its log ends with:\n${readFileSync(join(results, part, "log"), "utf8").slice(-EXCERPT_LENGTH)}`];
  return failed.map(
    ({ file, fullName, failureMessages }) =>
      `${file}: ${fullName}\n${(failureMessages ?? []).join("\n").slice(0, EXCERPT_LENGTH)}`,
  );
}

const parts = readFileSync(join(results, "parts"), "utf8")
  .trim()
  .split("\n")
  .map((line) => {
    const [name = "", exitCode, seconds] = line.split(" ");
    const files = readFiles(name);
    const tests = files.flatMap(testsOf);
    return {
      name,
      seconds: Number(seconds),
      files,
      tests,
      failures: exitCode === "0" ? [] : describeFailures(name, tests),
    };
  });
const failedParts = parts.filter(({ failures }) => failures.length > 0);

console.log("== slowest test files");
const durations = parts.flatMap(({ files }) =>
  files.map(({ name, startTime, endTime }) => ({ name, seconds: Math.round((endTime - startTime) / 1_000) })),
);
for (const { name, seconds } of durations
  .sort((one, other) => other.seconds - one.seconds)
  .slice(0, SLOWEST_FILES))
  console.log(`${String(seconds).padStart(5)} s  ${relative(".", name)}`);

console.log("== summary");
for (const { name, failures } of failedParts) {
  for (const failure of failures) console.log(`FAILED (${name}) ${failure}\n`);
}
for (const { name, seconds, failures } of parts) {
  console.log(
    `${name.padEnd(16)}${String(seconds).padStart(5)} s  ${failures.length === 0 ? "ok" : "FAILED"}`,
  );
}
console.log(
  `In all: ${parts.reduce((sum, { seconds }) => sum + seconds, 0)} s. Logs: ${relative(".", results)}`,
);

const seed = process.env["TEST_SEED"];
if (seed !== undefined) {
  const names = failedParts.map(({ name }) => name).filter((name) => name !== "dependencies");
  console.log(`To replay: TEST_SEED=${seed} ${script} ${names.join(" ") || "[PART...]"}`);
}

const statuses = parts.flatMap(({ tests }) => tests.map(({ status }) => status));
const passed = statuses.filter((status) => status === "passed").length;
const skipped = statuses.filter((status) => status !== "passed" && status !== "failed").length;
const failed = failedParts.flatMap(({ failures }) => failures).length;
console.log(`${passed} passed, ${failed} failed, ${skipped} skipped`);
process.exitCode = failed === 0 ? 0 : 1;
