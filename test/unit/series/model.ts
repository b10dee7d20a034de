/** Computes a time series naively, from a sorted list of all readings. It must not import production code. */
import { countByHand, type MeterOptions, type Reading } from "./counter-model.js";

interface Query extends MeterOptions {
  readonly kind: "reading" | "counter" | "state";
  readonly sinceMs: number;
  readonly beforeMs: number;
  readonly holdMs: number;
  readonly nowMs: number;
  /** A whole number of minutes, up to a day. */
  readonly stepMs: number;
  readonly zone: string;
}

interface Step {
  values: number[];
  held: { value: number; ms: number }[];
  increase: number;
}

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
/** The number of changes before its range that a counter query reads, as docs/internals/features.md says. */
const CHANGES_BEFORE = 24;

const sum = (values: number[]) => values.reduce((total, value) => total + value, 0);

/** Caches the UTC offsets of each zone by half hour, because looking one up is slow. */
const offsets = new Map<string, Map<number, number>>();

function offsetAt(timeMs: number, timeZone: string): number {
  const known = offsets.set(timeZone, offsets.get(timeZone) ?? new Map()).get(timeZone)!;
  const startMs = timeMs - (timeMs % (HOUR_MS / 2));
  if (!known.has(startMs))
    known.set(startMs, Date.parse(`${new Date(startMs).toLocaleString("sv", { timeZone })}Z`) - startMs);
  return known.get(startMs)!;
}

/** Returns the times at which steps begin, by reading the zone's clock once a minute. */
function boundariesOf(fromMs: number, toMs: number, { stepMs, zone }: Query): number[] {
  const boundaries: number[] = [];
  const marginMs = stepMs + 2 * HOUR_MS;
  for (
    let timeMs = fromMs - (fromMs % MINUTE_MS) - marginMs;
    timeMs <= toMs + marginMs;
    timeMs += MINUTE_MS
  ) {
    const [before, now] = [offsetAt(timeMs - 1, zone), offsetAt(timeMs, zone)];
    const isNewStep = Math.floor((timeMs - 1 + before) / stepMs) !== Math.floor((timeMs + now) / stepMs);
    // A short step also ends when the clocks change, so that the repeated hour in autumn has its own steps.
    if (isNewStep || (before !== now && stepMs <= HOUR_MS)) boundaries.push(timeMs);
  }
  return boundaries;
}

function countedIn(all: readonly Reading[], query: Query) {
  const { sinceMs, beforeMs } = query;
  const changes = all.flatMap(({ timeMs, value }, at) =>
    at > 0 && timeMs < sinceMs && value !== all[at - 1]!.value ? [at - 1] : [],
  );
  const counted = countByHand(all.slice(changes.at(-CHANGES_BEFORE) ?? 0), query);
  return counted.filter(({ timeMs }) => timeMs >= sinceMs && timeMs < beforeMs);
}

/** A reading, or a report that there is no value. */
export type Report = Omit<Reading, "value"> & { readonly value: number | null };

export function naiveSeries(reports: readonly Report[], query: Query) {
  const { kind, sinceMs, beforeMs, holdMs, nowMs } = query;
  const all = reports.filter((report): report is Reading => report.value !== null);
  const inside = all.filter(({ timeMs }) => timeMs >= sinceMs && timeMs < beforeMs);
  const endMs = Math.min(beforeMs, Math.max(nowMs, inside.at(-1)?.timeMs ?? 0));
  const boundaries = boundariesOf(Math.max(sinceMs, all[0]?.timeMs ?? endMs), endMs, query);
  const steps = new Map<number, Step>();
  const stepAt = (timeMs: number) => {
    const start = boundaries.findLast((boundary) => boundary <= timeMs)!;
    return steps.set(start, steps.get(start) ?? { values: [], held: [], increase: 0 }).get(start)!;
  };
  for (const { timeMs, value } of inside) stepAt(timeMs).values.push(value);

  const silences: { fromMs: number; ms: number; value: number }[] = [];
  for (const [at, { timeMs, value }] of kind === "state" ? reports.entries() : []) {
    if (value === null) continue;
    const untilMs = Math.min(reports[at + 1]?.timeMs ?? endMs, endMs, timeMs + holdMs);
    if (untilMs > sinceMs && untilMs - timeMs > 25 * HOUR_MS)
      silences.push({ fromMs: timeMs, ms: untilMs - timeMs, value });
    for (let fromMs = Math.max(timeMs, sinceMs); fromMs < untilMs;) {
      const toMs = Math.min(untilMs, boundaries.find((boundary) => boundary > fromMs)!);
      stepAt(fromMs).held.push({ value, ms: toMs - fromMs });
      fromMs = toMs;
    }
  }

  const counted = kind === "counter" ? countedIn(all, query) : undefined;
  for (const { timeMs, increase } of counted ?? []) stepAt(timeMs).increase += increase;

  const points = [...steps]
    .sort(([a], [b]) => a - b)
    .map(([time, { values, held, increase }]) => {
      const both = [...values, ...held.map(({ value }) => value)];
      const last = values.at(-1) ?? held[0]!.value;
      const point = { time, count: values.length, min: Math.min(...both), max: Math.max(...both), last };
      const area = sum(held.map(({ value, ms }) => value * ms));
      const heldMs = sum(held.map(({ ms }) => ms));
      if (kind === "state")
        return { ...point, mean: heldMs > 0 ? area / heldMs : last, integral: area / HOUR_MS };
      const mean = sum(values) / values.length;
      return kind === "counter" ? { ...point, mean, increase } : { ...point, mean, sum: sum(values) };
    });
  const countOf = (name: string) => counted?.filter(({ list }) => list === name).length;
  const silence = silences.sort((a, b) => b.ms - a.ms)[0];
  return { points, silence, resets: countOf("resets"), glitches: countOf("glitches") };
}
