/**
 * `npm run campaign half-working -- [--only FAULTS] [--roles leader,follower] [--build BUILD] [--steady 20] [--parallel 1]
 * [--keep]`: applies one fault to one member of three, and checks that the other two make progress and name that member.
 * docs/contributing/campaigns.md describes the checks and the options.
 */

import { Options } from "../../lib/options.ts";
import { repositoryRoot } from "../../lib/paths.ts";
import { builtCheckout, programOf } from "../../lib/releases.ts";
import {
  inParallel,
  keepDirectory,
  removeDirectory,
  runMain,
  setDeadline,
  temporaryDirectory,
} from "../../lib/support.ts";
import { markdownTable } from "../../lib/table.ts";
import { type Outcome, runCase, seconds } from "./case.ts";
import { FAULT_NAMES, FAULTS } from "./faults.ts";

const CASE_MS_MAX = 10 * 60_000;
/** Writes should be timely again within this time. A miss is shown in the table, but is no violation. */
const TARGET_MS = 5_000;
const COLUMNS = [
  ...["fault", "role (node)", "longest gap", "timely after", "failed writes", "elections"],
  ...["lost", "named after", "diagnosis", "load", "result"],
];

function resultOf({ violations, progress }: Outcome): string {
  if (violations.length > 0) return "FAILED";
  return (progress?.timelyAfterMs ?? 0) > TARGET_MS ? "ok, target missed" : "ok";
}

function rowOf(fault: string, role: string, outcome: Outcome): string[] {
  const { victim, progress, elections, victimLeads, lost, acknowledged, namedMs, lastedMs } = outcome;
  const after = (ms: number | null): string => (ms === null ? `not in ${seconds(lastedMs)}` : seconds(ms));
  const measured =
    progress === null
      ? COLUMNS.slice(2, -1).map(() => "-")
      : [
          seconds(progress.longestGapMs),
          after(progress.timelyAfterMs),
          String(progress.failed),
          `${elections}${victimLeads ? ", it leads" : ""}`,
          `${lost ?? "?"} of ${acknowledged}`,
          after(namedMs),
          outcome.diagnosis.join(" ") || "-",
          outcome.machineLoad.toFixed(1),
        ];
  return [fault, `${role} (${victim ?? "-"})`, ...measured, resultOf(outcome)];
}

async function main(): Promise<number> {
  const given = new Options(["only", "roles", "build", "steady", "parallel"], ["keep"]);
  const roles = given.words("roles", ["leader", "follower"]);
  const cases = given.words("only", FAULT_NAMES).flatMap((name) => roles.map((role) => ({ name, role })));
  const steadyMs = given.number("steady", 20) * 1_000;
  const program = programOf(await builtCheckout(given.text("build", repositoryRoot())));
  setDeadline(cases.length * (CASE_MS_MAX + steadyMs), "half-working campaign");
  const rows: string[][] = [];
  let violations = 0;
  await inParallel(cases.length, given.number("parallel", 1), async (at) => {
    const { name, role } = cases[at] as (typeof cases)[number];
    const log = (line: string): void => console.log(`${name}, ${role}: ${line.trim()}`);
    const directory = temporaryDirectory(`${name}-${role}`);
    const outcome = await runCase({ fault: FAULTS[name], role, program, steadyMs, log }, directory);
    const row = rowOf(name, role, outcome);
    rows[at] = row;
    violations += outcome.violations.length;
    log(row.slice(2).join(" | "));
    if (outcome.violations.length === 0 && !given.has("keep")) return removeDirectory(directory);
    keepDirectory(directory);
    log(`data and logs are kept in ${directory}`);
  });
  console.log(`\n${markdownTable(COLUMNS, rows)}\n\nviolations ${violations}`);
  return violations === 0 ? 0 : 1;
}

runMain(main);
