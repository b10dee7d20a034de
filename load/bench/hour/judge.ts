/** Checks a recorded run of the one-hour benchmark: its deliveries, its store size, its resource growth and its latency peaks. */
import { describeGrowth, GROWTH_MINUTES_MIN, judgeGrowth, type Limit, type Trend } from "../../lib/growth.ts";
import { sum } from "../../lib/statistics.ts";
import { formatNumber } from "../../lib/table.ts";
import { KIND_NAMES, type Peak, type Run, type Sample, type Span } from "./run.ts";

/** How far the store's size may be from its retention limit, in segments. Compression and removal each free up to one segment. */
const FILES_OFF_LIMIT = 2;
/** Retention removes whole segments, and a compressed one can hold about four minutes of the default load. */
const REMOVAL_MINUTES_MAX = 8;

interface Figure extends Limit {
  readonly read: (sample: Sample) => number | null;
}

const FIGURES: readonly Figure[] = [
  { name: "resident memory, MiB", read: (one) => one.residentMib, share: 0.05, gainMax: 8 },
  { name: "heap at its lowest, MiB", read: (one) => one.heapMib, share: 0.1, gainMax: 4, byLows: true },
  { name: "descriptors", read: (one) => one.descriptors, gainMax: 8 },
  { name: "sessions", read: (one) => one.sessions, gainMax: 20 },
  ...KIND_NAMES.flatMap((kind): Figure[] => [
    { name: `p50 of ${kind}, ms`, read: (one) => one.latency[kind].p50, share: 0.25, gainMax: 0.5 },
    { name: `p99 of ${kind}, ms`, read: (one) => one.latency[kind].p99, share: 0.5, gainMax: 2 },
  ]),
];

export function isJudged({ plan }: Run): boolean {
  return plan.seconds >= 60 * GROWTH_MINUTES_MIN;
}

/** Computes each figure's trend. A figure that is missing from most samples does not count as flat. */
export function trendsOf({ samples, plan }: Run): Trend[] {
  const pointsMin = Math.floor(plan.seconds / plan.sampleSeconds / 4) + 1;
  return FIGURES.map((figure) => {
    const points = samples.flatMap((sample) => {
      const y = figure.read(sample);
      return y === null ? [] : [{ group: "", x: sample.second, y }];
    });
    return judgeGrowth(points, plan.seconds, figure, pointsMin);
  });
}

export interface StoreFigures {
  readonly leastMib: number;
  readonly mostMib: number;
  readonly removed: number;
  /** The number of samples that showed a removal by retention. `quietMinutes` is the longest time without a removal. */
  readonly removals: number;
  readonly quietMinutes: number;
}

export function storeOf({ samples, first }: Run): StoreFigures {
  const sizes = [first, ...samples].map(({ storeMib }) => storeMib ?? 0);
  const removals = samples.filter(
    (one, at) => (one.removed ?? 0) > ((samples[at - 1] ?? first).removed ?? 0),
  );
  const marks = [0, ...removals.map(({ second }) => second), samples.at(-1)?.second ?? 0];
  return {
    leastMib: Math.min(...sizes),
    mostMib: Math.max(...sizes),
    removed: ((samples.at(-1) ?? first).removed ?? 0) - (first.removed ?? 0),
    removals: removals.length,
    quietMinutes: Math.max(...marks.map((second, at) => second - (marks[at - 1] ?? 0))) / 60,
  };
}

function storeFaults(run: Run): string[] {
  const { retentionMib, fileMib } = run.plan;
  const { leastMib, mostMib, quietMinutes } = storeOf(run);
  const isNear = (mib: number): boolean => Math.abs(mib - retentionMib) <= FILES_OFF_LIMIT * fileMib;
  return [
    ...[leastMib, mostMib]
      .filter((mib) => !isNear(mib))
      .map((mib) => `the store had ${formatNumber(mib)} MiB, with a limit of ${retentionMib}`),
    ...(quietMinutes > REMOVAL_MINUTES_MAX
      ? [`retention removed nothing for ${formatNumber(quietMinutes)} minutes`]
      : []),
  ];
}

/** Lists the run's faults. The list is empty if the run passed. */
export function faultsOf(run: Run): string[] {
  const { outcomes, samples, failure = "it has no end" } = run;
  if (outcomes === undefined) return [`the run broke off: ${failure}`];
  const lost = samples.at(-1)?.lost ?? 0;
  const growing = isJudged(run) ? trendsOf(run).filter(({ isFlat }) => !isFlat) : [];
  return [
    ...KIND_NAMES.flatMap((kind) =>
      outcomes[kind].proof === "ok" ? [] : `${kind}: ${outcomes[kind].proof}`,
    ),
    ...(lost > 0 ? [`the node counts ${formatNumber(lost)} messages as lost to sessions`] : []),
    ...storeFaults(run),
    ...growing.map(describeGrowth),
  ];
}

function overlapMs(a: Span, b: Span): number {
  return Math.max(0, Math.min(a.endAtMs, b.endAtMs) - Math.max(a.endAtMs - a.ms, b.endAtMs - b.ms));
}

export function describeStall({ ms, cause, during }: Run["stalls"][number]): string {
  return `${formatNumber(ms)} ms, ${cause}${during.length > 0 ? `, during ${during.join(" and ")}` : ""}`;
}

/**
 * Lists the events that happened during a latency peak: the node's stalls, the load generator's pauses, the garbage
 * collections of either process, and CPU steal time. The peak counts as explained if one kind of event covers half of
 * it. The kinds are not added up, because a pause of the whole machine shows up in all of them.
 */
export function explain(peak: Peak, run: Run): { readonly isExplained: boolean; readonly words: string } {
  const during = <One extends Span>(spans: readonly One[]): One[] =>
    spans.filter((span) => overlapMs(peak, span) > 0);
  const [stalls, steals] = [during(run.stalls), during(run.steals)];
  const pauses = during(run.pauses).filter(({ isCollection }) => !isCollection);
  const ofLoad = during(run.pauses).filter(({ isCollection }) => isCollection);
  const coveredMs = (spans: readonly Span[]): number => sum(spans.map((span) => overlapMs(peak, span)));
  const stolenMs = sum(steals.map((steal) => Math.min(steal.stolenMs, overlapMs(peak, steal))));
  const collections = during(run.collections);
  const isExplained =
    Math.max(...[stalls, collections, pauses, ofLoad].map(coveredMs), stolenMs) >= peak.ms / 2;
  const [pausedMs, runningMs] = [sum(pauses.map(({ ms }) => ms)), sum(pauses.map((one) => one.runningMs))];
  const words = [
    ...(isExplained ? [] : ["unexplained"]),
    ...stalls.map((stall) => `the node stalled (${describeStall(stall)})`),
    ...collections.map(({ ms }) => `a full garbage collection (${ms} ms with its marking)`),
    ...ofLoad.map(({ ms }) => `a full garbage collection of the load (${ms} ms)`),
    ...(pauses.length > 0 ? [`the load paused (${pausedMs} ms, running for ${runningMs})`] : []),
    ...(steals.length > 0 ? [`steal time (${stolenMs} ms)`] : []),
  ];
  return { isExplained, words: words.join("; ") };
}
