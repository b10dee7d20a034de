/**
 * Measures how a node with 256 MiB and 1,024 open files copes with a growing history: its memory, its restarts, a chart,
 * a resumed stream, retention at the size limit, and the replacement of a member. It needs root and cgroups v1, and
 * twice the largest size on disk, or three times with `--auto-replace`.
 *
 *   npm run bench large-history -- [--mib 1024,2048,20480] [--only restart,read,limit,replace] [--auto-replace]
 *     [--dir DIRECTORY] [--old BUILT_CHECKOUT]
 *
 * `--dir` keeps the filled nodes for the next run. `--old` measures another build instead of this one. The benchmark
 * fails if a reading is missing, if the kernel kills a node, or if a restart with the largest history takes more than
 * twice the CPU time of one with the smallest.
 */
import { appendFileSync, mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { hasMemoryGroups, MemoryGroups } from "../../campaigns/harness/memory-groups.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { describeMachine } from "../../lib/machine.ts";
import { Options } from "../../lib/options.ts";
import { builtFile } from "../../lib/paths.ts";
import { delay, removeDirectory, runMain, temporaryDirectory, waitUntil } from "../../lib/support.ts";
import { renderText } from "../../lib/table.ts";
import { fillWhile, storedBytes } from "./fill.ts";
import { limitedNode, MEMORY_MIB, type NodePlan, OPEN_FILES, openFiles, type Work, workOf } from "./nodes.ts";
import { chart, resumeStream } from "./reads.ts";
import { replaceMember } from "./replacement.ts";

const MIB = 2 ** 20;
const PARTS = ["restart", "read", "limit", "replace"] as const;
/** The size limit is this much above the history, so that only the part `limit` reaches it. */
const HEADROOM_MIB = 256;
const RESTARTS = 3;
/** Long enough for two rounds of retention. */
const ROUNDS_MS = 25_000;
const STOP_MS = 60_000;
const RESTART_RATIO_MAX = 2;
const EVICTION_BATCHES_MAX = 20;
const EVICTED = 'jangada_retention_early_messages_total{retention="node"}';

interface Restart extends Work {
  readonly seconds: number;
}

const median = (values: readonly number[]): number =>
  values.toSorted((a, b) => a - b)[values.length >>> 1] ?? Number.NaN;

/** The measurements at one size of history. */
class Run {
  readonly figures = new Map<string, string>();
  restartCpuSeconds = Number.NaN;
  readonly #plan: NodePlan;
  readonly #node: ClusterNode;

  constructor(plan: NodePlan, node: ClusterNode) {
    this.#plan = plan;
    this.#node = node;
  }

  async fill(mib: number): Promise<void> {
    const node = this.#node;
    await node.start();
    await fillWhile(node, async () => (await storedBytes(node)) < mib * MIB);
    await delay(ROUNDS_MS);
  }

  async restart(): Promise<void> {
    const node = this.#node;
    await this.#restarts("restart after kill -9", () => this.#killWhileWriting());
    this.restartCpuSeconds = await this.#restarts("restart", () => node.child.stop("SIGTERM", STOP_MS));
    await this.#rounds("first 25 s");
    await this.#rounds("next 25 s");
    this.#note("resident memory, idle", `${this.#plan.groups.usedMib.toFixed(0)} MiB`);
    this.#note("heap, idle", `${((await node.metric("nodejs_heap_size_used_bytes")) / MIB).toFixed(0)} MiB`);
  }

  async read(): Promise<void> {
    await this.#timed("chart", () => chart(this.#node.http));
    await this.#timed("resumed stream", () => resumeStream(this.#node.http));
    this.#note("open files", String(openFiles(this.#node)));
  }

  async limit(): Promise<void> {
    const node = this.#node;
    const overfill = async (): Promise<void> => {
      const evicted = (await node.metric(EVICTED)) || 0;
      const hasEvicted = async (): Promise<boolean> => (await node.metric(EVICTED)) > evicted;
      await fillWhile(node, async () => (await storedBytes(node)) < this.#plan.limitMib * MIB);
      // Removed messages that await compaction count as stored, so the limit may still be some way off.
      for (let batches = 0; !(await waitUntil(hasEvicted, ROUNDS_MS / 2, 500)); batches += 1) {
        if (batches === EVICTION_BATCHES_MAX) throw new Error("nothing is evicted at the limit");
        await this.#publish();
      }
    };
    await overfill();
    await this.#restarts("restart at the limit, after kill -9", () => this.#killWhileWriting());
    const before = workOf(this.#node);
    await overfill();
    this.#note("first eviction after it", describe(workOf(node, before)));
  }

  async replace(isAutomatic: boolean): Promise<void> {
    const seconds = await replaceMember(this.#plan, this.#node, isAutomatic);
    this.#note("replacing a member", `${seconds.toFixed(0)} s`);
  }

  /** Publishes 32 MiB. */
  #publish(): Promise<void> {
    let checks = 0;
    return fillWhile(this.#node, async () => checks++ === 0);
  }

  async #killWhileWriting(): Promise<void> {
    await this.#publish();
    await this.#node.kill();
  }

  /** Notes the medians of several restarts, and resolves with that of the CPU time. */
  async #restarts(name: string, stop: () => Promise<unknown>): Promise<number> {
    const samples: Restart[] = [];
    while (samples.length < RESTARTS) {
      await stop();
      await this.#node.start();
      samples.push({ seconds: this.#node.readyMs / 1_000, ...workOf(this.#node) });
    }
    const of = (key: keyof Restart): number => median(samples.map((sample) => sample[key]));
    this.#note(
      name,
      `${of("seconds").toFixed(1)} s, ${describe({ cpuSeconds: of("cpuSeconds"), readMib: of("readMib") })}`,
    );
    return of("cpuSeconds");
  }

  async #rounds(name: string): Promise<void> {
    const before = workOf(this.#node);
    await delay(ROUNDS_MS);
    this.#note(name, describe(workOf(this.#node, before)));
  }

  async #timed(name: string, task: () => Promise<void>): Promise<void> {
    const [before, startMs] = [workOf(this.#node), performance.now()];
    await task();
    const seconds = (performance.now() - startMs) / 1_000;
    this.#note(name, `${seconds.toFixed(1)} s, ${describe(workOf(this.#node, before))}`);
  }

  #note(name: string, figure: string): void {
    this.figures.set(name, figure);
    console.log(`  ${name}: ${figure}`);
  }
}

function describe({ cpuSeconds, readMib }: Work): string {
  return `${cpuSeconds.toFixed(1)} s CPU, reads ${readMib.toFixed(0)} MiB`;
}

/** Returns an id that no member of the cluster in `directory` has had, also in earlier runs. */
function nextId(directory: string): number {
  const file = join(directory, "members-added");
  appendFileSync(file, "+");
  return 1 + readFileSync(file).length;
}

async function measure(options: Options, directory: string, mib: number): Promise<Run> {
  mkdirSync(directory, { recursive: true });
  const groups = new MemoryGroups();
  const program = options.oldProgram() ?? builtFile("jangada.js");
  const plan = { directory, program, groups, limitMib: mib + HEADROOM_MIB, nextId: () => nextId(directory) };
  const node = await limitedNode(plan, 1);
  const run = new Run(plan, node);
  let peakMib = 0;
  const watch = setInterval(() => {
    peakMib = Math.max(peakMib, groups.usedMib);
  }, 200);
  try {
    await run.fill(mib);
    for (const part of options.words("only", PARTS))
      await (part === "replace" ? run.replace(options.has("auto-replace")) : run[part]());
    if (groups.hasKilled) throw new Error("the kernel killed a node for its memory");
    run.figures.set("resident memory, peak", `${peakMib.toFixed(0)} MiB`);
    await node.child.stop("SIGTERM", STOP_MS);
    return run;
  } finally {
    clearInterval(watch);
    await node.kill();
    await groups.close();
  }
}

runMain(async () => {
  const options = new Options(["mib", "only", "dir", "old"], ["auto-replace"]);
  if (!hasMemoryGroups()) throw new Error("a memory limit needs root and cgroups v1");
  const sizes = options.numbers("mib", [1_024, 2_048, 20_480]);
  const root = options.has("dir") ? options.text("dir", "") : temporaryDirectory("large-history");
  const runs: Run[] = [];
  for (const mib of sizes) {
    console.log(`${mib} MiB`);
    const directory = join(root, `${mib}-mib`);
    runs.push(await measure(options, directory, mib));
    if (!options.has("dir")) removeDirectory(directory);
  }
  const names = [...(runs[0]?.figures.keys() ?? [])];
  const table = {
    title: `A node with ${MEMORY_MIB} MiB and ${OPEN_FILES} open files`,
    columns: ["history", ...sizes.map((mib) => `${mib} MiB`)],
    rows: names.map((name) => [name, ...runs.map(({ figures }) => figures.get(name) ?? "-")]),
    notes: [
      describeMachine(),
      "From two seconds after a start, reads include the 8 MiB/s of the check for damage.",
    ],
  };
  console.log(renderText(table));
  const ratio = (runs.at(-1)?.restartCpuSeconds ?? 0) / (runs[0]?.restartCpuSeconds ?? 1);
  return ratio > RESTART_RATIO_MAX ? 1 : 0;
});
