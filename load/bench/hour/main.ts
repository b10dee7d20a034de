/** `npm run bench hour` runs a mixed load on one node whose store is full. docs/internals/benchmarks.md has the method and options. */

import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { GROWTH_MINUTES_MIN } from "../../lib/growth.ts";
import { Loader } from "../../lib/loader.ts";
import { describeCommit, describeMachine, output, residentMib, threadMeter } from "../../lib/machine.ts";
import { Options } from "../../lib/options.ts";
import { builtFile, repositoryRoot } from "../../lib/paths.ts";
import { delay, runMain } from "../../lib/support.ts";
import { formatNumber, formatPercent, renderMarkdown } from "../../lib/table.ts";
import { fill } from "./fill.ts";
import { faultsOf } from "./judge.ts";
import type { Finish, StartArgs } from "./load/main.ts";
import type { Notes } from "./load/watch.ts";
import {
  DEFAULT_FILE_MIB,
  descriptorsOf,
  diskMibOf,
  gaugesOf,
  type Node,
  startNode,
  watchSteal,
} from "./node.ts";
import { CHART, detailsOf, hourChartOf, hourSectionOf, KEPT_DIRECTORY, RUN_FILE, readRun } from "./page.ts";
import {
  byKind,
  KIND_NAMES,
  type Kind,
  type Plan,
  type Run,
  type Sample,
  type Size,
  type Span,
} from "./run.ts";

const SIZES: Readonly<Record<Kind, Size>> = {
  pairs: { count: 3_000, rate: 1_500 },
  streams: { count: 2_000, rate: 200 },
  common: { count: 100, rate: 2 },
  consumer: { count: 100, rate: 50 },
  visitors: { count: 500, rate: 10 },
  sessions: { count: 100, rate: 50 },
  resumers: { count: 100, rate: 50 },
};
const SAMPLES_A_LINE = 6;
const PATIENCE_MS = 180_000;

function planOf(given: Options): Plan {
  const seconds = Math.round(60 * given.number("minutes", 60, 0.05));
  const scale = given.number("scale", 1, 0.001);
  const sizeOf = (kind: Kind): Size => ({
    count: Math.ceil(given.number(kind, SIZES[kind].count * scale)),
    rate: given.number(`${kind}-rate`, Math.ceil(SIZES[kind].rate * scale), 0.1),
  });
  return {
    seconds,
    warmUpSeconds: Math.min(60, seconds / 4),
    sampleSeconds: Math.min(10, Math.ceil(seconds / 12)),
    cycleSeconds: Math.min(20, seconds / 2),
    sizes: byKind(sizeOf),
    retentionMib: given.number("retention-mib", 256),
    fileMib: given.number("file-mib", DEFAULT_FILE_MIB),
    noiseBytes: given.number("noise-bytes", 0, 0),
  };
}

function progressOf({ second, residentMib, descriptors, storeMib, core, loadCore, latency }: Sample): string {
  const sizes = `${formatNumber(residentMib)} MiB resident, ${descriptors} descriptors, store ${formatNumber(storeMib)} MiB`;
  const cores = `node ${formatPercent(core)}, load ${formatPercent(loadCore)}`;
  return `${formatNumber(Math.round(second))} s: ${sizes}, ${cores}, p99 of pairs ${formatNumber(latency.pairs.p99)} ms`;
}

/** Adds samples to `run` until it ends. It calls `keep` periodically, so that an interrupted run is saved. */
async function measure(run: Run, node: Node, load: Loader, keep: () => void): Promise<void> {
  const { seconds, sampleSeconds } = run.plan;
  const [nodeMeter, loadMeter] = [threadMeter(node.child.pid), threadMeter(load.child.pid)];
  const beganMs = performance.now();
  const isMeasured = ({ endAtMs }: Span): boolean => endAtMs >= run.beganAtMs;
  const note = ({ peaks, pauses }: Notes): void => {
    run.peaks.push(...peaks);
    run.pauses.push(...pauses);
    run.stalls.push(...node.stalls.splice(0).filter(isMeasured));
    run.collections.push(...node.collections.splice(0).filter(isMeasured));
  };
  for (let count = 1; count * sampleSeconds <= seconds; count += 1) {
    await delay(Math.max(0, beganMs + count * sampleSeconds * 1000 - performance.now()));
    if (node.child.ended) throw new Error(`the node has ended\n${node.child.tail}`);
    const notes = await load.ask<Notes>("sample", {}, PATIENCE_MS);
    note(notes);
    const sample: Sample = {
      second: (performance.now() - beganMs) / 1000,
      residentMib: residentMib(node.child.pid),
      descriptors: descriptorsOf(node),
      diskMib: diskMibOf(node),
      core: nodeMeter().core,
      loadCore: loadMeter().core,
      loadResidentMib: residentMib(load.child.pid),
      latency: notes.latency,
      ...(await gaugesOf(node)),
    };
    run.samples.push(sample);
    if (count % SAMPLES_A_LINE !== 0) continue;
    console.log(progressOf(sample));
    keep();
  }
  const finish = await load.ask<Finish>("finish", {}, PATIENCE_MS);
  note(finish);
  run.outcomes = finish.outcomes;
}

async function runHour(plan: Plan, old: string | undefined, out: string): Promise<void> {
  const commit =
    old === undefined
      ? describeCommit()
      : output("git", ["describe", "--always", "--dirty", "--abbrev=12"], dirname(old)) || "unknown";
  mkdirSync(out, { recursive: true });
  const node = await startNode(old ?? builtFile("jangada.js"), plan, join(out, "node.log"));
  console.log(`filling the store to ${plan.retentionMib} MiB`);
  const fillBeganMs = performance.now();
  const readings = await fill(node, plan);
  console.log(
    `${formatNumber(readings)} readings in ${Math.round((performance.now() - fillBeganMs) / 1000)} s`,
  );
  const load = await Loader.start("load/bench/hour/load/main.ts");
  await load.ask("start", { plan, mqtt: node.mqtt, http: node.http } satisfies StartArgs, PATIENCE_MS);
  console.log(`all clients are in; warming up for ${formatNumber(plan.warmUpSeconds)} s`);
  await delay(plan.warmUpSeconds * 1000);
  await load.ask("measure");
  const run: Run = {
    ...{ commit, machine: describeMachine(), nodeOptions: process.env["NODE_OPTIONS"] ?? "", plan },
    ...{ beganAtMs: Date.now(), first: await gaugesOf(node) },
    ...{ samples: [], peaks: [], pauses: [], steals: [], stalls: [], collections: [] },
  };
  const keep = (): void => writeFileSync(join(out, RUN_FILE), JSON.stringify(run));
  const stopWatching = watchSteal(run.steals);
  await measure(run, node, load, keep).catch((error: Error) => {
    console.error(error.message);
    run.failure = error.message.split("\n")[0] ?? "";
  });
  stopWatching();
  keep();
  await load.stop();
  await node.child.stop();
}

/** Writes the report and its chart. */
function report(out: string): number {
  const run = readRun(out);
  const text = [hourSectionOf(run), ...detailsOf(run).map(renderMarkdown)].join("\n\n");
  writeFileSync(join(out, CHART), hourChartOf(run));
  writeFileSync(join(out, "report.md"), `${text}\n`);
  console.log(`\n${text}\n\nwritten: ${out}`);
  const faults = faultsOf(run);
  for (const fault of faults) console.error(fault);
  return faults.length > 0 ? 1 : 0;
}

runMain(async () => {
  const sizes = KIND_NAMES.flatMap((kind) => [kind, `${kind}-rate`]);
  const given = new Options(
    ["minutes", "out", "old", "scale", "retention-mib", "file-mib", "noise-bytes", ...sizes],
    ["report"],
  );
  const plan = planOf(given);
  // A short trial run must not overwrite the samples of a full run.
  const kept = plan.seconds >= 60 * GROWTH_MINUTES_MIN ? KEPT_DIRECTORY : `${KEPT_DIRECTORY}-trial`;
  const out = resolve(given.text("out", join(repositoryRoot(), kept)));
  if (!given.has("report")) await runHour(plan, given.oldProgram(), out);
  return report(out);
});
