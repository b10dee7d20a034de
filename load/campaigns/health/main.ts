/**
 * `npm run campaign health -- [--only SCENARIOS] [--minutes 10] [--parallel 1]`: injects each lasting fault, and checks
 * that every member reports it within a minute, and no longer reports it after the repair. `--minutes` is the duration
 * of the scenario `healthy`. The scenarios mostly wait, so several can run at once.
 */

import { Options } from "../../lib/options.ts";
import { inParallel, runMain, setDeadline } from "../../lib/support.ts";
import { markdownTable } from "../../lib/table.ts";
import { inDirectory, messageOf } from "../harness/campaign.ts";
import { CATALOGUE, SCENARIO_NAMES } from "./catalogue.ts";
import { Outcome } from "./scenario.ts";

const SCENARIO_MS_MAX = 20 * 60_000;
const COLUMNS = ["fault", "diagnosis", "named", "alert", "doctor", "handovers", "cleared", "violations"];

const seconds = (ms: number | null): string => (ms === null ? "-" : `${Math.round(ms / 1000)} s`);

function rowOf(name: string, outcome: Outcome): string[] {
  const { diagnosis, namedMs, alertMs, doctorCodes, handovers, clearedMs, violations } = outcome;
  const doctor = [...new Set(doctorCodes)].join(", ") || "-";
  const cells = [
    seconds(namedMs),
    seconds(alertMs),
    doctor,
    handovers,
    seconds(clearedMs),
    violations.length,
  ];
  return [name, diagnosis, ...cells.map(String)];
}

/** Reports a scenario that this machine cannot run as a violation, so that it is not mistaken for a pass. */
function notRun(error: unknown): Outcome {
  const outcome = new Outcome(console.log);
  outcome.report("stuck", `not run: ${messageOf(error)}`);
  return outcome;
}

async function main(): Promise<number> {
  const given = new Options(["only", "minutes", "parallel"]);
  const names = given.words("only", SCENARIO_NAMES);
  const healthyMs = given.number("minutes", 10) * 60_000;
  setDeadline(names.length * SCENARIO_MS_MAX + healthyMs, "health campaign");
  const rows: string[][] = [];
  let violations = 0;
  await inParallel(names.length, given.number("parallel", 1), async (at) => {
    const name = names[at] as (typeof names)[number];
    const outcome = await inDirectory("health", (directory) =>
      CATALOGUE[name](directory, healthyMs).catch(notRun),
    );
    console.log(`${name}: ${outcome.diagnosis}; violations ${outcome.violations.length}`);
    rows[at] = rowOf(name, outcome);
    violations += outcome.violations.length;
  });
  console.log(`\n${markdownTable(COLUMNS, rows)}\n\nviolations ${violations}`);
  return violations === 0 ? 0 : 1;
}

runMain(main);
