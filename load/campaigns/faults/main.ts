/**
 * `npm run campaign faults -- [--rounds 10] [--only kill-leader,...] [--seed N] [--hold-ms 5000] [--pause-ms 10] [--bulk-mib 1907] [--json FILE]`:
 * injects faults into three nodes under load. It exits with 1 after a violation, if a scenario cannot run on this machine,
 * or if a fault injection tool has no effect.
 */

import { writeFileSync } from "node:fs";
import { Options } from "../../lib/options.ts";
import { median } from "../../lib/statistics.ts";
import { runMain, seededRandom, setDeadline } from "../../lib/support.ts";
import { formatMs, formatNumber, renderText } from "../../lib/table.ts";
import type { ScenarioReport } from "../harness/scenario.ts";
import { CATALOGUE, type CampaignConditions, SCENARIO_NAMES, type ScenarioName } from "./catalogue.ts";

const SCENARIO_SECONDS_MAX = 600;
const ROUND_SECONDS_MAX = 300;
const HOLD_MS = 5_000;
const AFTERMATH_MS = 2_000;
const BULK_BYTES = 2_000_000_000;
const MIB = 1024 * 1024;

interface Result {
  readonly name: ScenarioName;
  /** The reason why the scenario did not run, or null if it ran. */
  readonly notRun: string | null;
  readonly report: ScenarioReport | null;
}

async function runOne(name: ScenarioName, conditions: CampaignConditions): Promise<Result> {
  const entry = CATALOGUE[name];
  const unavailable = entry.unavailable();
  if (unavailable !== null) return { name, notRun: unavailable, report: null };
  const unproven = await entry.prove();
  if (unproven.length > 0) return { name, notRun: unproven.join("; "), report: null };
  try {
    return { name, notRun: null, report: await entry.run(conditions) };
  } catch (error) {
    return { name, notRun: error instanceof Error ? error.message : String(error), report: null };
  }
}

function row({ name, report }: Result): readonly string[] {
  if (report === null) return [name, "0", "-", "-", "-", "-", "-", "not run"];
  const { stallsMs, oneNodeStallsMs, violations } = report;
  const longest = (values: readonly number[]): string =>
    formatMs(values.length === 0 ? Number.NaN : Math.max(...values));
  return [
    name,
    formatNumber(report.rounds),
    formatNumber(report.acknowledged),
    formatNumber(report.attempted - report.acknowledged),
    formatMs(median(stallsMs)),
    longest(stallsMs),
    longest(oneNodeStallsMs),
    formatNumber(violations.length),
  ];
}

/** The longest write stall that each fault may cause. The median stall must be a second shorter. Replacing a silent leader takes longer. */
const STALL_MS_MAX: Partial<Record<ScenarioName, number>> = {
  "kill-leader": 2_000,
  "kill-follower": 2_000,
  "pause-leader": 3_000,
  partition: 3_000,
  "partition-one-way": 3_000,
};

function notesOf({ name, notRun, report }: Result): readonly string[] {
  if (report === null) return [`${name}: not run: ${notRun}`];
  const { stallsMs } = report;
  const [middle, worst] = [median(stallsMs), Math.max(...stallsMs)];
  const msMax = STALL_MS_MAX[name] ?? Number.POSITIVE_INFINITY;
  const missed = middle >= msMax - 1_000 || worst >= msMax;
  const target = missed ? [`stall target missed: median ${formatMs(middle)}, worst ${formatMs(worst)}`] : [];
  const cut = report.roundsNotRun > 0 ? [`${report.roundsNotRun} rounds not run`] : [];
  return [...report.notes, ...target, ...cut].map((note) => `${name}: ${note}`);
}

const COLUMNS = [
  "",
  "rounds",
  "acknowledged",
  "not acknowledged",
  "stall median",
  "worst",
  "of one node",
  "violations",
];

async function main(): Promise<number> {
  const given = new Options(["rounds", "only", "seed", "json", "hold-ms", "pause-ms", "bulk-mib"]);
  const rounds = given.number("rounds", 10);
  const names = given.words("only", SCENARIO_NAMES);
  const seed = given.seed();
  setDeadline(names.length * (SCENARIO_SECONDS_MAX + rounds * ROUND_SECONDS_MAX) * 1000, "fault campaign");
  console.log(`fault campaign: ${names.join(", ")}; ${rounds} rounds each, --seed ${seed}`);
  const conditions: CampaignConditions = {
    rounds,
    random: seededRandom(seed),
    log: (line) => console.log(line),
    holdMs: given.number("hold-ms", HOLD_MS),
    aftermathMs: AFTERMATH_MS,
    pauseMs: given.number("pause-ms", 10, 0),
    bulkBytes: given.has("bulk-mib") ? given.number("bulk-mib", 0) * MIB : BULK_BYTES,
  };
  const results: Result[] = [];
  for (const name of names) {
    console.log(`${name}:`);
    results.push(await runOne(name, conditions));
  }
  const rows = results.map(row);
  const notes = results.flatMap(notesOf);
  console.log(`\n${renderText({ title: `fault campaign, seed ${seed}`, columns: COLUMNS, rows, notes })}`);
  const file = given.text("json", "");
  if (file !== "") writeFileSync(file, `${JSON.stringify({ seed, rounds, results }, null, 2)}\n`);
  const clean = results.every(({ report }) => report !== null && report.violations.length === 0);
  return clean ? 0 : 1;
}

runMain(main);
