/** Runs a benchmark. The servers take turns in each round, so that noise on the machine affects all of them. */
import { readlinkSync } from "node:fs";
import { Loader } from "../lib/loader.ts";
import type { Options } from "../lib/options.ts";
import type { Panel } from "./chart.ts";
import type { Timing } from "./clients/meter.ts";
import { type Contestant, Group, type NodeSettings } from "./contestants.ts";
import { type Columns, describeSample, type Figure, type Row, type Sample } from "./report.ts";

export interface Settings extends NodeSettings {
  readonly rounds: number;
  readonly seconds: number;
  /** Selects the sizes that the results page shows. */
  readonly isPage?: boolean;
  /** The names of the servers to measure. An empty list means all servers. */
  readonly keys: readonly string[];
  /** The command line, for options that only one benchmark has. */
  readonly given: Pick<Options, "has" | "number" | "numbers">;
}

/** A figure in the summary table of the results page. */
export interface Headline {
  readonly figure: Figure;
  /** The name of the workload. The default is the benchmark's last one. */
  readonly work?: string;
}

/** Describes how a benchmark appears on the results page. */
export interface Section {
  readonly title: string;
  /** A few sentences of Markdown that describe the workload. */
  readonly text: string;
  readonly columns: Columns;
  readonly headlines: readonly Headline[];
  /** Whether the benchmark starts Jangada with a store that is already filled to `Settings.storeMib`. */
  readonly hasFullStore?: boolean;
  /** The names of the servers to measure. The default is all servers. */
  readonly keys?: Settings["keys"];
  /** Replaces the default chart, which has bars for the first two columns of each workload. */
  readonly chart?: { readonly caption: string; panels(rows: readonly Row[]): Panel[] };
}

/** A benchmark, which produces one table. */
export interface Part {
  readonly title: string;
  readonly columns: Columns;
  /** Describes the load and the correctness check, below the table in the terminal. */
  readonly note: string;
  readonly page?: Section;
  run(settings: Settings): Promise<Row[]>;
}

export type Measure<Ends> = (ends: Ends, group: Group) => Promise<Sample>;

export interface Contest<Ends> {
  readonly contestants: readonly Contestant<Ends>[];
  /** The named loads. They all run on the same servers, which restart for each round. */
  readonly works: readonly (readonly [string, Measure<Ends>])[];
  readonly warmUp?: (ends: Ends, group: Group) => Promise<unknown>;
  /** Whether the servers run each workload at the same time, instead of taking turns. */
  readonly together?: boolean;
}

export const PAYLOAD_BYTES = 100;
/** The extra time that a load generator gets to connect and to drain. */
export const MARGIN_MS = 120_000;

/** V8 needs about eight seconds of load to optimise two Node processes that share a core. */
const WARM_UP_SECONDS = 8;

/** Returns the length of the warm-up, which is shorter for a short trial run. */
export const warmUpMsOf = (seconds: number): number => 1000 * Math.min(2 * seconds, WARM_UP_SECONDS);

/** The warm-up for natively compiled servers. It is short, because only their buffers and the load generator need it. */
const NATIVE_WARM_UP_MS = 3_000;

/** Returns `ms` for servers that run on Node, and a shorter warm-up for the others. */
export function warmUpFor({ pids }: Group, ms: number): number {
  const runsOnNode = pids.some((pid) => readlinkSync(`/proc/${pid}/exe`) === process.execPath);
  return runsOnNode ? ms : Math.min(ms, NATIVE_WARM_UP_MS);
}

export function timing(
  { seconds }: Settings,
  { pids }: Group,
  warmUpMs = 1_000,
): Timing & { payloadBytes: number } {
  return { warmUpMs, measureMs: seconds * 1000, pids, payloadBytes: PAYLOAD_BYTES };
}

export async function withLoader<Result>(
  name: string,
  cpu: number | undefined,
  use: (loader: Loader) => Promise<Result>,
): Promise<Result> {
  const loader = await Loader.start(`load/bench/loaders/${name}.ts`, cpu);
  return use(loader).finally(() => loader.stop());
}

/** Starts the named load generator, sends it the command `run`, and resolves with its report. */
export function runLoader<Report>(
  name: string,
  args: { readonly measureMs: number },
  cpu?: number,
): Promise<Report> {
  return withLoader(name, cpu, (loader) => loader.ask<Report>("run", args, args.measureMs + MARGIN_MS));
}

async function runTurn<Ends>(
  plan: Contest<Ends>,
  side: readonly Contestant<Ends>[],
  rows: Row[],
): Promise<void> {
  const groups: Group[] = [];
  try {
    const running: { name: string; ends: Ends; group: Group }[] = [];
    for (const { name, start } of side) {
      const group = new Group();
      groups.push(group);
      running.push({ name, group, ends: await start(group) });
    }
    await Promise.all(running.map(({ ends, group }) => plan.warmUp?.(ends, group)));
    for (const [work, measure] of plan.works) {
      const measuring = running.map(async ({ name, ends, group }) => {
        const measured = await measure(ends, group);
        if (group.children.some(({ ended }) => ended)) throw new Error(`${name} ended\n${group.tail}`);
        const sample = measured.proof === "ok" ? { ...measured, proof: await group.prove() } : measured;
        rows.find((row) => row.work === work && row.name === name)?.samples.push(sample);
        console.log(`  ${work}, ${name}: ${describeSample(sample)}`);
      });
      // Wait for every load even if one fails, so that none overlaps the next server's turn.
      await Promise.allSettled(measuring);
      await Promise.all(measuring);
    }
  } catch (error) {
    const text = error instanceof Error ? error.message : String(error);
    const names = side.map(({ name }) => name);
    console.error(`  ${names.join(", ")}: ${text}`);
    for (const row of rows) if (names.includes(row.name)) row.failure ??= `FAILED: ${text.split("\n")[0]}`;
  }
  for (const group of groups) await group.stop();
}

/** Measures each workload on each server, and returns the rows. If a server is missing or fails, its row says so and the run continues. */
export async function contest<Ends>(
  { rounds, keys }: Pick<Settings, "rounds" | "keys">,
  plan: Contest<Ends>,
): Promise<Row[]> {
  const chosen = plan.contestants.filter(({ key }) => keys.length === 0 || keys.includes(key));
  const rows = [...new Set(plan.works.map(([work]) => work))].flatMap((work) =>
    chosen.map(
      ({ key: _key, start: _start, missing, ...server }): Row => ({
        work,
        ...server,
        samples: [],
        failure: missing,
      }),
    ),
  );
  const present = chosen.filter(({ missing }) => missing === undefined);
  for (let round = 0; round < rounds; round++) {
    for (const side of plan.together ? [present] : present.map((one) => [one]))
      await runTurn(plan, side, rows);
    present.reverse();
  }
  return rows;
}

/** Like `contest`, but restarts the servers for each workload. */
export async function contestEach<Ends>(settings: Settings, plan: Contest<Ends>): Promise<Row[]> {
  const rows: Row[] = [];
  for (const work of plan.works) rows.push(...(await contest(settings, { ...plan, works: [work] })));
  return rows;
}
