/** Reports a run of the one-hour benchmark: a chart, a summary, and the lists of its peaks and stalls. */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { GROWTH_MINUTES_MIN, trendTable } from "../../lib/growth.ts";
import { median } from "../../lib/statistics.ts";
import { groupBy } from "../../lib/support.ts";
import { formatNumber, formatPercent, renderMarkdown, type Table } from "../../lib/table.ts";
import { type Panel, PENS, svgOf } from "../chart.ts";
import { describeStall, explain, faultsOf, isJudged, storeOf, trendsOf } from "./judge.ts";
import { flagsOf } from "./node.ts";
import { KIND_NAMES, KINDS, PEAK_MS, type Peak, type Run, type Sample, type Span } from "./run.ts";

const HEADING = "## Steady for an hour";
export const CHART = "steady-hour.svg";
export const RUN_FILE = "hour.json";
/** The directory of the last full run, relative to the repository. */
export const KEPT_DIRECTORY = join("test-output", "hour");

type Read = (sample: Sample) => number | null;

export function hourChartOf(run: Run): string {
  const { samples, plan } = run;
  const panel = (title: string, figures: Record<string, Read>): Panel => ({
    title,
    xUnit: "min",
    curves: Object.entries(figures).map(([name, read], at) => ({
      name,
      pen: PENS[at] ?? "third",
      points: samples.flatMap((sample) => {
        const value = read(sample);
        return value === null ? [] : [[Math.min(sample.second, plan.seconds) / 60, value] as const];
      }),
    })),
  });
  const minuteOf = ({ second }: Sample): number =>
    Math.ceil((Math.round(second / plan.sampleSeconds) * plan.sampleSeconds) / 60);
  const minutes = groupBy(samples, minuteOf);
  // Plot each minute's median, because one stall would dominate the scale. The next panel shows the stalls.
  const typical =
    (read: Read): Read =>
    (sample) =>
      read(sample) === null
        ? null
        : median((minutes.get(minuteOf(sample)) ?? []).flatMap((one) => read(one) ?? []));
  const caption = `One node under mixed load at its limit of retention, sampled every ${plan.sampleSeconds} s; commit ${run.commit}`;
  return svgOf("Memory, descriptors and latency of one node over time", caption, [
    panel("memory, MiB", { resident: (one) => one.residentMib, heap: (one) => one.heapMib }),
    panel("descriptors and sessions", {
      descriptors: (one) => one.descriptors,
      sessions: (one) => one.sessions,
    }),
    panel("latency, ms: the median sample of each minute", {
      "pairs p99": typical((one) => one.latency.pairs.p99),
      "streams p99": typical((one) => one.latency.streams.p99),
      "pairs p50": typical((one) => one.latency.pairs.p50),
    }),
    panel("longest wait, ms", {
      "of any reader": (one) => Math.max(...KIND_NAMES.map((kind) => one.latency[kind].max ?? 0)),
    }),
    panel("disk, MiB", {
      messages: (one) => one.storeMib,
      "their limit": () => plan.retentionMib,
      "all files": (one) => one.diskMib,
    }),
    panel("processor, % of a core", { node: (one) => 100 * one.core, load: (one) => 100 * one.loadCore }),
  ]);
}

/** Formats an event's start as minutes and seconds since the measurement began. */
function clockOf({ endAtMs, ms }: Span, { beganAtMs }: Run): string {
  const tenths = Math.max(0, Math.round((endAtMs - ms - beganAtMs) / 100));
  return `${Math.floor(tenths / 600)}:${((tenths % 600) / 10).toFixed(1).padStart(4, "0")}`;
}

function loadTable(run: Run): Table {
  const rows = KIND_NAMES.map((kind) => {
    const { count, rate } = run.plan.sizes[kind];
    const { latency, proof = "none" } = run.outcomes?.[kind] ?? {};
    const readers = { consumer: "1", visitors: "new ones" }[kind as string] ?? formatNumber(count);
    const figures = [rate, latency?.deliveries, latency?.p50, latency?.p99, latency?.p999, latency?.max];
    return [`${kind}: ${KINDS[kind]}`, readers, ...figures.map(formatNumber), proof];
  });
  const columns = ["load", "readers", "publishes a second", "deliveries", "p50 ms", "p99 ms", "p99.9 ms"];
  return { title: "Load", columns: [...columns, "max ms", "proof"], rows };
}

function peakTable(peaks: readonly Peak[], run: Run): Table {
  return {
    title: `Peaks over ${PEAK_MS} ms`,
    columns: ["peak at", "ms", "late deliveries", "of", "meanwhile"],
    rows: peaks.map((peak) => [
      clockOf(peak, run),
      ...[peak.ms, peak.deliveries].map(formatNumber),
      peak.kinds.length > 3 ? `${peak.kinds.length} kinds` : peak.kinds.join(", "),
      explain(peak, run).words,
    ]),
  };
}

function stallTable(run: Run): Table {
  const rows = run.stalls.map((stall) => [
    clockOf(stall, run),
    new Date(stall.endAtMs).toISOString(),
    describeStall(stall),
  ]);
  return { title: "Stalls of the node", columns: ["stall at", "logged", "what"], rows };
}

function methodOf(run: Run): string {
  const { plan, samples } = run;
  const store = storeOf(run);
  const middle = (read: (sample: Sample) => number): number => median(samples.map(read));
  const options = run.nodeOptions === "" ? "" : ` and \`NODE_OPTIONS=${run.nodeOptions}\``;
  return `- commit: ${run.commit}, measured ${new Date(run.beganAtMs).toISOString().slice(0, 10)} by \`npm run bench hour\`
- machine: ${run.machine}
- method: one run of ${formatNumber(plan.seconds / 60)} minutes after ${formatNumber(plan.warmUpSeconds)} s of warm-up, of \`jangada serve ${flagsOf(plan).join(" ")}\`${options}.
  Latency counts from the moment when a message, or its subscriber's reconnect, was scheduled.
- CPU: the node used ${formatPercent(middle((one) => one.core))} of a core, and the load generator ${formatPercent(middle((one) => one.loadCore))}
- store: between ${formatNumber(store.leastMib)} and ${formatNumber(store.mostMib)} MiB, of which ${formatPercent(middle((one) => (one.packedMib ?? 0) / (one.storeMib ?? 0)))} were compressed. Retention removed ${formatNumber(store.removed)} messages in ${store.removals} steps,
  at most ${formatNumber(store.quietMinutes)} minutes apart.`;
}

function verdictOf(run: Run): string {
  const faults = faultsOf(run);
  if (faults.length > 0) return `**The run FAILED:** ${faults.join("; ")}.`;
  const level = isJudged(run)
    ? "Memory, descriptors and latency were level in the second half."
    : `A run of less than ${GROWTH_MINUTES_MIN} minutes is too short to say what is level.`;
  return `Nothing was lost, duplicated or out of order. ${level}`;
}

function stallsOf(run: Run): string {
  const { stalls, collections, peaks, pauses, steals, samples, first } = run;
  const causes = [...groupBy(stalls, ({ cause }) => cause)].map(([cause, own]) => `${cause}: ${own.length}`);
  const unlogged = (samples.at(-1)?.stalls ?? 0) - (first.stalls ?? 0) - stalls.length;
  const stolenMs = steals.reduce((sum, steal) => sum + steal.stolenMs, 0);
  return [
    `- latency peaks over ${PEAK_MS} ms: ${peaks.length}, of which unexplained: ${peaks.filter((peak) => !explain(peak, run).isExplained).length}`,
    `- stalls that the node logged: ${stalls.length}${causes.length > 0 ? ` (${causes.join(", ")})` : ""}${unlogged > 0 ? `; it counted ${unlogged} more` : ""}`,
    `- full garbage collections of the node: ${collections.length}${collections.length > 0 ? `, with a median of ${formatNumber(median(collections.map(({ ms }) => ms)))} ms from the start of marking` : ""}`,
    `- pauses and full collections of the load generator over ${PEAK_MS} ms: ${pauses.filter(({ ms }) => ms > PEAK_MS).length}; steal time: ${formatNumber(stolenMs / 1000)} s`,
  ].join("\n");
}

const untitled = (table: Table): string => renderMarkdown(table).replace(/^## .*\n\n/, "");

/** Summarises a run. It always shows the latency trends of MQTT pairs and event streams, and other latency trends only if they grow. */
export function hourSectionOf(run: Run): string {
  const trends = trendsOf(run).filter(({ name, isFlat }) => !isFlat || !/ of (?!pairs|streams)/.test(name));
  return [
    HEADING,
    verdictOf(run),
    `![Memory, descriptors and latency of one node over time](${CHART})`,
    methodOf(run),
    untitled(loadTable(run)),
    ...(isJudged(run) ? [untitled(trendTable(trends))] : []),
    stallsOf(run),
  ].join("\n\n");
}

/** Returns the tables that the summary leaves out. */
export function detailsOf(run: Run): Table[] {
  const trends = isJudged(run) ? [trendTable(trendsOf(run))] : [];
  return [...trends, stallTable(run), peakTable(run.peaks, run)];
}

export function readRun(directory: string): Run {
  return JSON.parse(readFileSync(join(directory, RUN_FILE), "utf8")) as Run;
}
