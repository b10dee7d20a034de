/** Computes a time series naively, from a sorted list of all readings. It must not import production code. */
import { countByHand, type MeterOptions, type Reading } from "./counter-model.ts";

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
  /** A meter's value during a step without readings. */
  meter?: number;
  estimated?: true;
}

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
/** The number of changes on each side of its range that a counter query reads, as docs/internals/features.md says. */
const CHANGES_AROUND = 24;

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

/** Applies "When an increase counts" of docs/reference/time-series.md. Each increase gets the time that it covers. */
function increasesOf(reports: readonly Report[], query: Query) {
  const { sinceMs, beforeMs } = query;
  const all = reports.flatMap(({ timeMs, value }, nth) => (value === null ? [] : [{ timeMs, value, nth }]));
  const changes = [...all.keys()].filter((at) => at > 0 && all[at]!.value !== all[at - 1]!.value);
  const first = changes.filter((at) => all[at]!.timeMs < sinceMs).at(-CHANGES_AROUND) ?? 1;
  const last = changes.filter((at) => all[at - 1]!.timeMs >= beforeMs)[CHANGES_AROUND - 1] ?? all.length;
  const readings = all.slice(first - 1, last + 1);
  const counted = countByHand(readings, query);
  const increases = counted.flatMap(({ timeMs, increase, list, isRollover }, nth) => {
    if (increase === 0) return [];
    const withFalse = counted.slice(
      1 + counted.findLastIndex((it, other) => other < nth && it.list !== "glitches"),
      nth + 1,
    );
    const earlier = readings[withFalse[0]!.at - 1]!;
    return {
      increase,
      earlier,
      timeMs,
      isReset: list === "resets" && !isRollover,
      crossesNoValue: withFalse.some((it) => reports[readings[it.at]!.nth - 1]!.value === null),
      silenceMs: reports[earlier.nth + 1]!.timeMs - earlier.timeMs,
    };
  });
  const rises = increases.filter(({ isReset }) => !isReset);
  const pattern = rises.map(({ silenceMs }) => (silenceMs > 5 * HOUR_MS ? "s" : "-")).join("");
  const rarelyRead = pattern.replace(readings.length < 24 ? /^s+$|s{8,}/g : /s{8,}/g, (row) =>
    row.toUpperCase(),
  );
  const timed = increases.map((one) => {
    const { increase, earlier, timeMs, isReset, crossesNoValue } = one;
    const isSpread = crossesNoValue || rarelyRead[rises.indexOf(one)] === "S";
    const [fromMs, toMs] =
      isReset || earlier.timeMs === timeMs
        ? [timeMs, timeMs + 1]
        : [isSpread ? earlier.timeMs : timeMs - 1, timeMs];
    return { increase, fromMs, toMs, meter: earlier.value };
  });
  return { timed, counted: counted.filter(({ timeMs }) => timeMs >= sinceMs && timeMs < beforeMs) };
}

/** A reading, or a report that there is no value. */
export type Report = Omit<Reading, "value"> & { readonly value: number | null };

export function naiveSeries(reports: readonly Report[], query: Query) {
  const { kind, sinceMs, beforeMs, holdMs, nowMs } = query;
  const all = reports.filter((report): report is Reading => report.value !== null);
  const inside = all.filter(({ timeMs }) => timeMs >= sinceMs && timeMs < beforeMs);
  const endMs = Math.min(beforeMs, Math.max(nowMs, inside.at(-1)?.timeMs ?? 0));
  const lastMs = Math.min(beforeMs, Math.max(endMs, all.at(-1)?.timeMs ?? 0));
  const boundaries = boundariesOf(Math.max(sinceMs, all[0]?.timeMs ?? endMs), lastMs, query);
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

  const { timed = [], counted } = kind === "counter" ? increasesOf(reports, query) : {};
  for (const { increase, fromMs, toMs, meter } of timed) {
    const [startMs, stopMs] = [Math.max(fromMs, sinceMs), Math.min(toMs, beforeMs)];
    if (startMs >= stopMs) continue;
    const cuts = [startMs, ...boundaries.filter((at) => at > startMs && at < stopMs), stopMs];
    for (const [nth, cut] of cuts.slice(0, -1).entries()) {
      const share = (cuts[nth + 1]! - cut) / (toMs - fromMs);
      const step = Object.assign(stepAt(cut), { meter }, share < 1 && { estimated: true });
      step.increase += share * increase;
    }
  }

  const points = [...steps]
    .sort(([a], [b]) => a - b)
    .map(([time, { values, held, increase, meter, estimated }]) => {
      if (kind === "counter" && values.length === 0)
        return { time, count: 0, min: meter, max: meter, mean: meter, last: meter, increase, estimated };
      const both = [...values, ...held.map(({ value }) => value)];
      const last = values.at(-1) ?? held[0]!.value;
      const point = { time, count: values.length, min: Math.min(...both), max: Math.max(...both), last };
      const area = sum(held.map(({ value, ms }) => value * ms));
      const heldMs = sum(held.map(({ ms }) => ms));
      if (kind === "state")
        return { ...point, mean: heldMs > 0 ? area / heldMs : last, integral: area / HOUR_MS };
      const mean = sum(values) / values.length;
      return kind === "counter"
        ? { ...point, mean, increase, estimated }
        : { ...point, mean, sum: sum(values) };
    });
  const countOf = (name: string) => counted?.filter(({ list }) => list === name).length;
  const silence = silences.sort((a, b) => b.ms - a.ms)[0];
  return { points, silence, resets: countOf("resets"), glitches: countOf("glitches") };
}
