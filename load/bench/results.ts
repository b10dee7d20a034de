/** `npm run results`: measures the workloads of the results page, and draws it. See docs/internals/benchmarks.md. */
import { mkdirSync, statSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { describeCommit, describeMachine } from "../lib/machine.ts";
import { Options } from "../lib/options.ts";
import { builtFile, findProgram, repositoryRoot } from "../lib/paths.ts";
import { runMain } from "../lib/support.ts";
import { measureCosts, ROW_SECONDS, SELECTORS } from "./costs/run.ts";
import { PEERS } from "./costs/servers.ts";
import { hasFailed } from "./costs/table.ts";
import { STORE_MIB } from "./full-store.ts";
import { PART_NAMES, PARTS, type PartName, runPart } from "./parts/catalogue.ts";
import { isProved, OURS, proofOf, type Row } from "./report.ts";
import { PAGE_FILE, pageFiles } from "./results/page.ts";
import {
  type Conditions,
  isCurrent,
  readCosts,
  readMeasurements,
  saveCosts,
  saveMeasurement,
} from "./results/samples.ts";

const ROUNDS = 3;
const SECONDS = 20;
const WORKLOADS = PART_NAMES.filter((name) => PARTS[name].page !== undefined);
/** The name by which `--only` selects the table of the benchmark `costs`. */
const COSTS = "costs";
/** The options that make a workload smaller, for a trial. */
const SIZES = ["duration", "clients", "connections", "subs", "days", "devices"];
const PROGRAMS = [
  "wrk",
  "mosquitto",
  "mosquitto_sub",
  "nats-server",
  "centrifugo",
  "redis-server",
  "influxd",
];

/** Turns an error into a failed row, so that the remaining workloads are still measured. */
function measure(name: PartName, conditions: Conditions, given: Options): Promise<Row[]> {
  const keys = PARTS[name].page?.keys ?? [];
  return runPart(name, { ...conditions, old: undefined, isPage: true, keys, given }).catch((error: Error) => {
    console.error(`${name}: ${error.message}`);
    const failure = `FAILED: ${error.message.split("\n")[0]}`;
    return [{ work: "all", name: OURS, syncs: true, samples: [], failure }];
  });
}

function conditionsOf(given: Options): Conditions {
  return {
    commit: describeCommit(),
    machine: describeMachine(),
    rounds: given.number("rounds", ROUNDS),
    seconds: given.number("seconds", SECONDS),
    storeMib: given.number("store", STORE_MIB, 0),
  };
}

/** Measures the page's workloads on this build and on an earlier one in turns, and only prints the tables. */
async function compareWithOld(given: Options): Promise<Row[]> {
  const settings = {
    ...conditionsOf(given),
    old: given.oldProgram(),
    isPage: true,
    keys: ["jangada"],
    given,
  };
  const rows: Row[] = [];
  for (const name of given.words("only", WORKLOADS)) rows.push(...(await runPart(name, settings)));
  return rows;
}

const today = (): string => new Date().toISOString().slice(0, 10);

async function measureAndSaveCosts(
  root: string,
  { commit, machine }: Conditions,
  seed: number,
): Promise<void> {
  const lines = await measureCosts({ only: SELECTORS, seed, seconds: ROW_SECONDS, old: undefined });
  const versions = Object.values(PEERS).flatMap(({ version }) => version ?? []);
  saveCosts(root, { commit, machine, date: today(), seed, versions, lines });
}

function areCostsDue(root: string, { commit, machine }: Conditions): boolean {
  const saved = readCosts(root);
  return saved?.commit !== commit || saved.machine !== machine || hasFailed(saved.lines);
}

async function measureAll(root: string, given: Options): Promise<void> {
  if (process.env["NODE_OPTIONS"])
    throw new Error("the page measures Jangada without options for Node: unset NODE_OPTIONS");
  const absent = PROGRAMS.filter((program) => findProgram(program) === null);
  if (absent.length > 0) console.error(`warning: not installed: ${absent.join(", ")}`);
  const conditions = conditionsOf(given);
  const isDue = (name: PartName): boolean => {
    const saved = readMeasurements(root)[name];
    return saved === undefined || !isCurrent(saved, conditions) || !isProved(saved.rows);
  };
  const buildTime = (): number => statSync(builtFile("jangada.js")).mtimeMs;
  const builtAt = buildTime();
  const only = given.has("only") ? given.words("only", [...WORKLOADS, COSTS]) : undefined;
  for (const name of only?.filter((word) => word !== COSTS) ?? WORKLOADS.filter(isDue)) {
    const startedAt = performance.now();
    const rows = await measure(name, conditions, given);
    if (buildTime() !== builtAt && describeCommit() !== conditions.commit)
      throw new Error(`other code was built during ${name}: do not build while measuring`);
    saveMeasurement(root, name, { ...conditions, date: today(), rows });
    console.log(`${name} took ${Math.round((performance.now() - startedAt) / 1000)} s`);
  }
  if (only?.includes(COSTS) ?? areCostsDue(root, conditions))
    await measureAndSaveCosts(root, conditions, given.seed());
}

runMain(async () => {
  const given = new Options(
    ["only", "rounds", "seconds", "store", "out", "old", "seed", ...SIZES],
    ["redraw"],
  );
  if (given.has("old")) return isProved(await compareWithOld(given)) ? 0 : 1;
  const root = resolve(given.text("out", repositoryRoot()));
  if (!given.has("redraw")) await measureAll(root, given);
  const measurements = readMeasurements(root);
  const costs = readCosts(root);
  if (Object.keys(measurements).length === 0 && costs === undefined)
    throw new Error("there are no samples to draw: run without --redraw first");
  for (const [file, text] of pageFiles(PARTS, measurements, costs)) {
    mkdirSync(dirname(join(root, file)), { recursive: true });
    writeFileSync(join(root, file), text);
  }
  console.log(`written: ${join(root, PAGE_FILE)}`);
  for (const [name, { rows }] of Object.entries(measurements)) {
    for (const row of rows.filter((one) => proofOf(one) !== "ok"))
      console.error(`${name}, ${row.work}, ${row.name}: ${proofOf(row)}`);
  }
  const isRight = Object.values(measurements).every(({ rows }) => isProved(rows));
  return isRight && !hasFailed(costs?.lines ?? []) ? 0 : 1;
});
