/** Builds the results page and its charts from saved samples. The output does not depend on the machine. */
import { groupBy } from "../../lib/support.ts";
import { formatNumber, markdownTable } from "../../lib/table.ts";
import { tableOf } from "../costs/table.ts";
import { NO_DIFFERENCE } from "../report.ts";
import type { Part, Section } from "../rounds.ts";
import {
  COSTS_FILE,
  type Costs,
  type Measurement,
  type Measurements,
  RESULTS_DIRECTORY,
  SAMPLES_FILE,
} from "./samples.ts";
import { remarksOf, sectionChart, sectionTable, summaryRows } from "./section.ts";

export const PAGE_FILE = "load/RESULTS.md";

interface Workload extends Measurement {
  readonly name: string;
  readonly section: Section;
}

const INTRODUCTION = `# Benchmark results: throughput, latency and memory

By default, Jangada syncs each message to disk before it acknowledges or delivers it. The summary compares it with the
best measured server that also syncs. A server that does not sync does less work, and is listed if it is the best peer.`;

const LEGEND = `- Each figure is the median of the runs. The tables below add the lowest and highest run in brackets.
- A ratio always describes Jangada. "2.0x better" means twice the rate, or half the time or cost. Where the ranges of
  the runs overlap, the result is "${NO_DIFFERENCE}".
- "sync always" is a setting of NATS. By default it syncs every two minutes, which is much less work.
- An *overloaded* server fell behind or disconnected clients, and gets no ratio.
- CPU usage is a percentage of one core. p50 is the median latency, and p99 the 99th percentile.`;

const COSTS_TEXT = `Each row is one feature through one interface: MQTT, HTTP, the JavaScript client (\`js\`) or the command line. It is
measured on a used node at a usual size, and on a node that holds ten times as much. One client waits for each result,
which costs more than the same work in a batch. mosquitto works in memory, and NATS syncs every write.
[The method](../docs/internals/benchmarks.md#the-cost-of-each-operation) says what the nodes hold.`;

const METHOD = `## How this was measured

The servers and the load generator run on one machine. Unless a section says otherwise, they compete for its cores, and
the servers start each run with an empty store. Each run checks that its messages arrived. Servers on Node.js
usually get a longer warm-up than the others, because they compile their code as they run.

Short runs can miss the pauses of occasional work, such as saving a snapshot. Your hardware will give other figures, so
[measure your own workload](../docs/operations/measuring.md) before you size a server.`;

const chartFile = (name: string): string => `${RESULTS_DIRECTORY}/${name}.svg`;

function describeConditions({ commit, date, machine, rounds, seconds }: Measurement): string {
  return `commit ${commit}, measured on ${date} with ${machine}.
  A figure comes from ${rounds === 1 ? "one run" : `${rounds} runs`} of at least ${seconds} s, unless its section says otherwise.`;
}

function describeWorkload({ section, storeMib }: Workload): string {
  if (!section.hasFullStore || storeMib === 0) return section.text;
  return `${section.text}\nJangada's store is at its retention limit of ${formatNumber(storeMib)} MiB.`;
}

function blocksOf(workload: Workload): string[] {
  const { name, section, rows } = workload;
  return [
    `## ${section.title}`,
    describeWorkload(workload),
    sectionTable(section, rows),
    remarksOf(rows).join("\n"),
    `![Chart: ${section.title}](../${chartFile(name)})`,
  ];
}

function costBlocks({ commit, date, machine, seed, versions, lines }: Costs): string[] {
  const { title, columns, rows, notes = [] } = tableOf(lines);
  const peers = versions.length === 0 ? "" : ` The other servers are ${versions.join(" and ")}.`;
  return [
    `## ${title}`,
    COSTS_TEXT,
    markdownTable(columns, rows),
    ...notes,
    `[These figures](../${COSTS_FILE}) come from one run of commit ${commit} with the seed ${seed}, on ${date} with
${machine}.${peers}`,
  ];
}

function conditionsOf(workloads: readonly Workload[], unmeasured: readonly string[]): string {
  const groups = groupBy(workloads, describeConditions);
  const lines = [...groups].map(([conditions, group]) => {
    const subject =
      groups.size === 1 ? "All workloads" : group.map(({ section }) => section.title).join(", ");
    return `- ${subject}: ${conditions}`;
  });
  const versions = new Set(workloads.flatMap(({ rows }) => rows.flatMap(({ version }) => version ?? [])));
  if (versions.size > 0) lines.push(`- Other servers: ${[...versions].sort().join(", ")}.`);
  if (unmeasured.length > 0) lines.push(`- Not measured: ${unmeasured.join(", ")}.`);
  return lines.join("\n");
}

function summaryOf(workloads: readonly Workload[]): string {
  const lines = workloads.flatMap(({ section, rows }) => summaryRows(section, rows));
  return markdownTable(
    ["workload", "figure", "Jangada", "best peer", "peer syncs", "Jangada is"],
    lines.map(([workload = "", ...cells], at) => [workload === lines[at - 1]?.[0] ? "" : workload, ...cells]),
  );
}

function pageOf(workloads: readonly Workload[], unmeasured: readonly string[], costs?: Costs): string {
  const blocks = [
    INTRODUCTION,
    summaryOf(workloads),
    LEGEND,
    ...workloads.flatMap(blocksOf),
    ...(costs === undefined ? [] : costBlocks(costs)),
    METHOD,
    conditionsOf(workloads, unmeasured),
    `\`npm run results\` generates this page from [the raw samples](../${SAMPLES_FILE}). Do not edit it.`,
  ];
  return `${blocks.filter((block) => block !== "").join("\n\n")}\n`;
}

/** Returns the contents of the page and of its charts, by their paths in the repository. */
export function pageFiles(
  parts: Readonly<Record<string, Pick<Part, "page">>>,
  measurements: Measurements,
  costs?: Costs,
): Map<string, string> {
  const workloads: Workload[] = [];
  const unmeasured: string[] = [];
  for (const [name, { page: section }] of Object.entries(parts)) {
    if (section === undefined) continue;
    const measurement = measurements[name];
    if (measurement === undefined) unmeasured.push(section.title);
    else workloads.push({ ...measurement, name, section });
  }
  const files = new Map([[PAGE_FILE, pageOf(workloads, unmeasured, costs)]]);
  for (const { name, section, rows } of workloads) files.set(chartFile(name), sectionChart(section, rows));
  return files;
}
