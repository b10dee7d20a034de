/** Runs Eclipse Paho's interoperability suites for 3.1.1 and 5.0 against a broker, in one Python process per test. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import { Child } from "../../lib/children.ts";
import { findProgram } from "../../lib/paths.ts";
import type { Address } from "../../lib/server.ts";
import { deviationOf, PAHO_5, PAHO_311 } from "../deviations.ts";
import { type Failure, notRun, type Skipped, type SuiteReport } from "../report.ts";

/**
 * A Python script that runs one test of a Paho suite. The suite's main program does the setup, and our replacement for
 * unittest's runner prints JSON lines. Without a test name, it lists all tests.
 */
const DRIVER = `
import json, runpy, sys, unittest

script, host, port, wanted = sys.argv[1:5]
# Not -h: the suites take that for --help.
sys.argv = [script, "--hostname", host, "--port", port]

def say(**line):
    print("\\n@" + json.dumps(line), flush=True)

class Result(unittest.TestResult):
    def addSuccess(self, test):
        say(outcome="passed", detail="")

    def addSkip(self, test, reason):
        say(outcome="skipped", detail=reason)

    def addError(self, test, error):
        say(outcome="failed", detail="%s: %s" % (error[0].__name__, error[1]))

    def addFailure(self, test, error):
        self.addError(test, error)

def main(*_, **__):
    case = sys.modules["__main__"].Test
    # One test of the 3.1.1 suite is named the other way round, and unittest would pass it over.
    names = sorted(name for name in dir(case) if name.startswith("test") or name.endswith("_test"))
    if wanted == "":
        say(names=names)
    else:
        unittest.TestSuite([case(wanted)]).run(Result())

unittest.main = main
runpy.run_path(script, run_name="__main__")
`;

/** The node's flags for Paho's suites, which expect a keep-alive limit of 60 s and a filter that may not be subscribed to. */
export const PAHO_FLAGS = ["--max-keep-alive", "60s", "--deny-subscribe", "test/nosubscribe"] as const;

/** The timeout for one test, because some hang when they fail. */
const TEST_MS_MAX = 90_000;

const FILES: Readonly<Record<string, string>> = {
  [PAHO_311]: "client_test.py",
  [PAHO_5]: "client_test5.py",
};

const NAMES = z.object({ names: z.array(z.string()) });
const OUTCOME = z.object({ outcome: z.enum(["passed", "failed", "skipped"]), detail: z.string() });
type Outcome = z.infer<typeof OUTCOME>;

interface Suite {
  readonly python: string;
  /** The directory of the suite's Python packages. */
  readonly directory: string;
  readonly script: string;
  readonly address: Address;
}

/** The driver's last result, or the reason why there is none. */
async function runDriver(suite: Suite, test: string): Promise<{ readonly line: unknown } | string> {
  const { host, port } = suite.address;
  const args = ["-c", DRIVER, suite.script, host, String(port), test];
  const env = { PYTHONPATH: suite.directory, PYTHONDONTWRITEBYTECODE: "1" };
  const child = await Child.start(suite.python, args, { env });
  let found: { readonly line: unknown } | undefined;
  child.onLine((text) => {
    if (text.startsWith("@{")) found = { line: JSON.parse(text.slice(1)) };
  });
  const timer = setTimeout(() => child.signal("SIGKILL"), TEST_MS_MAX);
  const code = await child.exited;
  clearTimeout(timer);
  if (found !== undefined) return found;
  return code === null ? `not done after ${TEST_MS_MAX / 1000} s` : (child.tail.split("\n").at(-1) ?? "");
}

async function runTest(suite: Suite, test: string): Promise<Outcome> {
  const printed = await runDriver(suite, test);
  if (typeof printed === "string") return { outcome: "failed", detail: printed };
  return OUTCOME.parse(printed.line);
}

function pahoReport(name: string, outcomes: ReadonlyMap<string, Outcome>): SuiteReport {
  const failures: Failure[] = [];
  const skipped: Skipped[] = [];
  for (const [test, { outcome, detail }] of outcomes) {
    if (outcome === "failed") failures.push({ name: test, detail: detail.split("\n")[0] ?? "" });
    if (outcome === "skipped") skipped.push({ name: test, reason: detail });
  }
  const passed = outcomes.size - failures.length - skipped.length;
  return { suite: name, passed, failures, skipped, notRun: null, notes: [] };
}

/** Runs one of the suites. Throws if its tests cannot be listed. */
export async function runPaho(name: string, checkout: string, address: Address): Promise<SuiteReport> {
  const python = findProgram("python3");
  if (python === null) return notRun(name, "python3 is not installed");
  const directory = join(checkout, "interoperability");
  const script = join(directory, FILES[name] ?? "");
  if (!existsSync(script)) return notRun(name, `${script} is not there`);
  const suite: Suite = { python, directory, script, address };
  const listed = await runDriver(suite, "");
  if (typeof listed === "string") throw new Error(`${name}: ${listed}`);
  const outcomes = new Map<string, Outcome>();
  for (const test of NAMES.parse(listed.line).names) {
    const first = await runTest(suite, test);
    // Retry an unexpected failure once, because many tests give the broker a second or less.
    const isWorthAnother = first.outcome === "failed" && deviationOf(name, test, first.detail) === undefined;
    const outcome = isWorthAnother ? await runTest(suite, test) : first;
    console.log(`  ${test}: ${outcome.outcome}`);
    outcomes.set(test, outcome);
  }
  return pahoReport(name, outcomes);
}
