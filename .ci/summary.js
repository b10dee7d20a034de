/**
 * Prints the summary of a CI run: the failures, the time of each part, and the line "N passed, N failed, N skipped".
 * Its argument is the folder that parts.sh has filled. It exits with 1 if a part failed.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";

const EXCERPT_LENGTH = 2_000;
const results = process.argv[2];

/** @typedef {{ file: string, fullName: string, status: string, failureMessages: string[] }} Test */

/**
 * Reads the tests in a part's vitest reports. A report is empty if vitest was killed.
 * @type {(part: string) => Test[]}
 */
function readTests(part) {
  return readdirSync(join(results, part))
    .filter((name) => name.startsWith("report-"))
    .map((name) => readFileSync(join(results, part, name), "utf8"))
    .flatMap((report) => (report === "" ? [] : JSON.parse(report).testResults))
    .flatMap(({ name, assertionResults }) =>
      assertionResults.map((test) => ({ file: relative(".", name), ...test })),
    );
}

/**
 * Describes why a part failed. Only the log shows a failed command, a failed hook or an unhandled error.
 * @type {(part: string, tests: Test[]) => string[]}
 */
function describeFailures(part, tests) {
  const failed = tests.filter(({ status }) => status === "failed");
  if (failed.length === 0)
    return [`its log ends with:\n${readFileSync(join(results, part, "log"), "utf8").slice(-EXCERPT_LENGTH)}`];
  return failed.map(
    ({ file, fullName, failureMessages }) =>
      `${file}: ${fullName}\n${failureMessages.join("\n").slice(0, EXCERPT_LENGTH)}`,
  );
}

const parts = readFileSync(join(results, "parts"), "utf8")
  .trim()
  .split("\n")
  .map((line) => {
    const [name, exitCode, seconds] = line.split(" ");
    const tests = readTests(name);
    return {
      name,
      seconds: Number(seconds),
      tests,
      failures: exitCode === "0" ? [] : describeFailures(name, tests),
    };
  });
const failedParts = parts.filter(({ failures }) => failures.length > 0);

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

const seed = process.env.TEST_SEED;
if (seed !== undefined) {
  const names = failedParts.map(({ name }) => name).filter((name) => name !== "dependencies");
  console.log(`To replay: TEST_SEED=${seed} .ci/full ${names.join(" ") || "[PART...]"}`);
}

const statuses = parts.flatMap(({ tests }) => tests.map(({ status }) => status));
const passed = statuses.filter((status) => status === "passed").length;
const skipped = statuses.filter((status) => status !== "passed" && status !== "failed").length;
const failed = failedParts.flatMap(({ failures }) => failures).length;
console.log(`${passed} passed, ${failed} failed, ${skipped} skipped`);
process.exitCode = failed === 0 ? 0 : 1;
