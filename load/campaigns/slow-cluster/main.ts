/**
 * `npm run campaign slow-cluster -- [--only SCENARIOS] [--seconds N] [--build BUILD] [--baseline 1.2.0] [--keep]`: checks that a
 * cluster keeps its leader when no other leader would do better. Each scenario runs on two builds at the same time, so that both
 * suffer the same noise of the machine. docs/contributing/campaigns.md describes the scenarios.
 */

import { Options } from "../../lib/options.ts";
import { repositoryRoot } from "../../lib/paths.ts";
import { builtCheckout, programOf } from "../../lib/releases.ts";
import {
  keepDirectory,
  removeDirectory,
  runMain,
  setDeadline,
  temporaryDirectory,
} from "../../lib/support.ts";
import { markdownTable } from "../../lib/table.ts";
import { seconds } from "../half-working/case.ts";
import { messageOf } from "../harness/campaign.ts";
import { OVERLOAD, STARVED_CPUS, slowDisks } from "./all-slow.ts";
import { Outcome, type Scenario } from "./observation.ts";
import { slowReturn } from "./slow-return.ts";

const SCENARIOS = {
  overload: OVERLOAD,
  "starved-cpus": STARVED_CPUS,
  "slow-disks": slowDisks(600),
  "very-slow-disks": slowDisks(2_000),
  snapshot: slowReturn("snapshot"),
  backlog: slowReturn("backlog"),
} satisfies Record<string, Scenario>;
type Name = keyof typeof SCENARIOS;

const SETUP_MS_MAX = 10 * 60_000;
const COLUMNS = [
  ...["scenario", "build", "elections", "critical problems", "warnings"],
  ...["unready", "longest gap", "failed writes", "note", "violations"],
];

function rowOf(name: Name, build: string, outcome: Outcome): string[] {
  const { elections, critical, overviews, warningKinds, unready, progress, note, violations } = outcome;
  const problems = [...critical].map(([label, count]) => `${label} in ${count}`).join(", ") || "none";
  const cells = [
    elections ?? "-",
    `${problems} of ${overviews} overviews`,
    [...warningKinds].sort().join(" ") || "-",
    unready,
    progress === null ? "-" : seconds(progress.longestGapMs),
    progress?.failed ?? "-",
    note,
    violations.length,
  ];
  return [name, build, ...cells.map(String)];
}

/** Reports where the build under test did worse than the baseline, or raised a false alarm. */
function judge({ trueKinds }: Scenario, outcome: Outcome, baseline: Outcome): void {
  if (baseline.elections === null) outcome.report("stuck", "the baseline has no result to compare with");
  else if ((outcome.elections ?? 0) > baseline.elections)
    outcome.report(
      "wrong_answer",
      `${outcome.elections} elections, but the baseline had ${baseline.elections}`,
    );
  if (trueKinds === "all") return;
  // A cluster really has no leader during an election, and the elections are judged above.
  const allowed = outcome.elections === 0 ? trueKinds : [...trueKinds, "no_leader"];
  // Critical `overloaded` says that a member has fallen so far behind that it disconnects its clients.
  const shedding = [...outcome.unreadyMembers].map((id) => `overloaded(${id})`);
  for (const label of outcome.critical.keys())
    if (!allowed.includes(label.replace(/\(.*/, "")) && !shedding.includes(label))
      outcome.report("wrong_answer", `a false critical problem: ${label}`);
}

async function main(): Promise<number> {
  const given = new Options(["only", "seconds", "build", "baseline"], ["keep"]);
  const names = given.words("only", Object.keys(SCENARIOS) as Name[]);
  const durationMsOf = (name: Name): number => given.number("seconds", SCENARIOS[name].seconds, 10) * 1_000;
  const programs = {
    tested: programOf(await builtCheckout(given.text("build", repositoryRoot()))),
    baseline: programOf(await builtCheckout(given.text("baseline", "1.2.0"))),
  };
  setDeadline(
    names.reduce((sum, name) => sum + 3 * durationMsOf(name) + SETUP_MS_MAX, 0),
    "slow-cluster campaign",
  );
  const rows: string[][] = [];
  let violations = 0;
  for (const name of names) {
    const runOn = async (build: keyof typeof programs): Promise<{ outcome: Outcome; directory: string }> => {
      const outcome = new Outcome((line) => console.log(`${name}, ${build}: ${line.trim()}`));
      const directory = temporaryDirectory(`${name}-${build}`);
      await SCENARIOS[name]
        .run({ directory, program: programs[build], durationMs: durationMsOf(name), outcome })
        .catch((error: unknown) => outcome.report("stuck", messageOf(error)));
      return { outcome, directory };
    };
    const [tested, baseline] = await Promise.all([runOn("tested"), runOn("baseline")]);
    judge(SCENARIOS[name], tested.outcome, baseline.outcome);
    violations += tested.outcome.violations.length;
    rows.push(rowOf(name, "tested", tested.outcome), rowOf(name, "baseline", baseline.outcome));
    for (const row of rows.slice(-2)) console.log(row.join(" | "));
    const isKept = tested.outcome.violations.length > 0 || given.has("keep");
    for (const { directory } of [tested, baseline]) (isKept ? keepDirectory : removeDirectory)(directory);
    if (isKept) console.log(`data and logs are kept in ${tested.directory} and ${baseline.directory}`);
  }
  console.log(`\n${markdownTable(COLUMNS, rows)}\n\nviolations ${violations}`);
  return violations === 0 ? 0 : 1;
}

runMain(main);
