/**
 * `npm run bench workers -- [--workers 4] [--pairs 9000] [--rate 5000] [--seconds 6]` compares the CPU usage of each
 * process of a node with workers and of one without. It fails if a message is lost or duplicated.
 */

import { readFileSync } from "node:fs";
import { describeMachine, peakResidentMib } from "../../lib/machine.ts";
import { Options } from "../../lib/options.ts";
import { type Address, edgeFlags, type Server } from "../../lib/server.ts";
import { sum } from "../../lib/statistics.ts";
import { runMain } from "../../lib/support.ts";
import { formatMs, formatNumber, formatPercent, renderText, type Table } from "../../lib/table.ts";
import { Group } from "../contestants.ts";
import type { FleetArgs, FleetReport } from "../loaders/fleet/main.ts";
import { runLoader } from "../rounds.ts";
import { computedTable, costsOf, costTable, type Spread } from "./sizing.ts";

const options = new Options(["workers", "pairs", "rate", "seconds"]);
const workers = options.number("workers", 4, 2);
const pairs = options.number("pairs", 9_000);
const rate = options.number("rate", 5_000);
const measureMs = options.number("seconds", 6) * 1000;

const COMPUTED_CORES = [4, 8, 16, 32];
const BEHIND_MS = 100;

interface Run extends FleetReport {
  readonly name: string;
  /** The peak memory of each process, in MiB. As in `cores`, the member comes first. */
  readonly memory: readonly number[];
}

async function inGroup<Result>(work: (group: Group) => Promise<Result>): Promise<Result> {
  const group = new Group();
  try {
    return await work(group);
  } catch (error) {
    console.error(group.tail);
    throw error;
  } finally {
    await group.stop();
  }
}

/** Returns the pid of the node, followed by those of its workers. */
function processesOf({ child: { pid } }: Server, count: number): number[] {
  const children = readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").match(/\d+/g) ?? [];
  if (children.length !== count) throw new Error(`the node has ${children.length} workers, not ${count}`);
  return [pid, ...children.map(Number)];
}

const nameOf = (count: number): string => (count === 0 ? "no workers" : `${count} workers`);
const workerFlags = (count: number): string[] => (count === 0 ? [] : ["--workers", String(count)]);

async function runPairs(name: string, nodes: readonly Address[], pids: readonly number[]): Promise<Run> {
  console.log(`measuring pairs: ${name}; the processes are ${pids.join(", ")}`);
  const args: FleetArgs = {
    plan: { shape: "pairs", publishers: pairs, subscribers: pairs, rate },
    nodes,
    dialect: "jangada",
    pids,
    warmUpMs: Math.min(4_000, measureMs),
    measureMs,
  };
  const report = await runLoader<FleetReport>("fleet/main", args);
  return { ...report, name, memory: pids.map(peakResidentMib) };
}

function pairsAtNode(count: number): Promise<Run> {
  return inGroup(async (group) => {
    const node = await group.serve({ flags: workerFlags(count) });
    return runPairs(nameOf(count), [node.mqtt], processesOf(node, count));
  });
}

/** Runs the load with edges, and leaves the last edge without clients. Workers cannot be used here, because each of them gets clients. */
function pairsAtEdges(busy: number): Promise<Run> {
  return inGroup(async (group) => {
    const { http } = await group.serve({});
    const flags = edgeFlags([http]);
    const edges: Address[] = [];
    for (let at = 0; at <= busy; at++) edges.push((await group.serve({ flags })).mqtt);
    return runPairs(`${busy + 1} edges, one without clients`, edges.slice(0, busy), group.pids);
  });
}

function spreadOf({ cores, delivered }: Run): Spread {
  const [member = 0, ...edges] = cores.map((core) => (core * 1e6) / delivered);
  return { member, busy: edges.slice(0, -1), idle: edges.at(-1) ?? 0 };
}

function pairsTable(runs: readonly Run[]): Table {
  const [alone, shared] = runs;
  const ratio = (of: (run: Run) => number | undefined): string =>
    (Number(shared && of(shared)) / Number(alone && of(alone))).toFixed(2);
  const apart = (values: readonly number[], format: (value: number) => string): string[] => [
    format(values[0] ?? 0),
    values.length > 1 ? format(sum(values.slice(1))) : "-",
  ];
  return {
    title: `${formatNumber(pairs)} pairs, ${formatNumber(rate)} messages a second`,
    columns: ["node", "member", "others", "p50", "p99", "member MiB", "others MiB", "load", "proof"],
    rows: runs.map(({ name, cores, p50, p99, memory, loadCpu, proof }) => [
      name,
      ...apart(cores, formatPercent),
      ...[p50, p99].map(formatMs),
      ...apart(memory.map(Math.round), formatNumber),
      formatPercent(loadCpu),
      proof,
    ]),
    notes: [
      'Percentages are of one core. "others" is the sum of the workers or edges, and memory is the peak.',
      `With workers, the member takes ${ratio(({ cores }) => cores[0])} times the processor time, and p50 is ${ratio(({ p50 }) => p50)} times as long.`,
    ],
  };
}

runMain(async () => {
  console.log(describeMachine());
  const [alone, shared] = [await pairsAtNode(0), await pairsAtNode(workers)];
  const [few, many] = [await pairsAtEdges(1), await pairsAtEdges(workers)];
  const runs = [alone, shared, few, many];
  const costs = costsOf(spreadOf(few), spreadOf(many));
  const tables = [
    pairsTable(runs),
    costTable(costs, spreadOf(alone).member),
    computedTable(costs, COMPUTED_CORES),
  ];
  for (const table of tables) console.log(`\n${renderText(table)}`);
  if (runs.some(({ p50 }) => p50 > BEHIND_MS))
    console.log(
      "\nThe machine did not keep up, which makes a message look too cheap. Lower --rate, or stop other work.",
    );
  return runs.every(({ proof }) => proof === "ok") ? 0 : 1;
});
