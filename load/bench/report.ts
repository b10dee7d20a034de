/** Summarises samples as medians and ranges, and compares Jangada with other servers or with an older build. */
import { median } from "../lib/statistics.ts";
import { formatNumber, formatPercent, type Table } from "../lib/table.ts";

const unit =
  (name: string) =>
  (value: number): string =>
    `${formatNumber(value)}${name}`;

/** Formats a value with two decimals below 10, one below 100, and none above. */
const formatDecimal = (value: number): string => (value < 10 ? value.toFixed(2) : formatNumber(value));
const formatMs = (ms: number): string => `${formatDecimal(ms)} ms`;
const formatSeconds = (seconds: number): string => `${seconds.toFixed(2)} s`;

/** The format of each figure, and its direction: 1 if more is better, -1 if less is better, and 0 if it is only informative. */
const FIGURES = {
  rate: [unit(""), 1],
  deliveries: [unit(""), 1],
  p50: [formatMs, -1],
  p99: [formatMs, -1],
  p999: [formatMs, -1],
  worstP99: [formatMs, -1],
  cpuEach: [(value: number): string => `${formatDecimal(value)} µs`, -1],
  core: [(share: number): string => `${formatDecimal(share * 100)}%`, -1],
  memory: [unit(" MiB"), -1],
  processor: [(share: number): string => `${formatNumber(share * 100)}%`, -1],
  liveEach: [unit(" B"), -1],
  allocatedEach: [unit(" B"), -1],
  peakMemory: [unit(" MiB"), -1],
  dailyGb: [(gb: number): string => `${formatDecimal(gb)} GB`, -1],
  flushes: [formatDecimal, -1],
  writtenEach: [(kib: number): string => `${kib.toFixed(1)} KiB`, -1],
  first: [formatMs, -1],
  again: [formatMs, -1],
  entry: [formatSeconds, -1],
  entryCpu: [formatSeconds, -1],
  outage: [(ms: number): string => formatSeconds(ms / 1000), -1],
  network: [unit(" KiB/s"), -1],
  serverCpu: [formatPercent, 0],
  loadCpu: [formatPercent, 0],
} as const;

export type Figure = keyof typeof FIGURES;
/** The column headings of a table, by figure. */
export type Columns = Partial<Record<Figure, string>>;
export const LATENCY: Columns = { p50: "p50", p99: "p99", p999: "p99.9" };
export const CPU: Columns = { serverCpu: "server CPU", loadCpu: "load CPU" };

export type Figures = Partial<Record<Figure, number>>;

export interface Sample extends Figures {
  /** The result of the correctness check: "ok", the text of `overloaded`, or a description of the failure. */
  readonly proof: string;
  /** Figures that were sampled during the run, for a chart over time. */
  readonly timeline?: readonly (Figures & { readonly second: number })[];
}

export interface Row {
  readonly work: string;
  readonly name: string;
  /** The program name and version of another server. */
  readonly version?: string | undefined;
  /** Whether the server syncs a message to disk before it acknowledges or delivers it. */
  readonly syncs?: boolean | undefined;
  readonly samples: Sample[];
  /** The reason for missing samples. */
  failure?: string | undefined;
}

/** The names of this build's rows begin with `OURS`, and the names of the other build's rows begin with `OLD`. */
export const OURS = "jangada";
export const OLD = "old build";
export const NO_DIFFERENCE = "no clear difference";

export const isOurs = ({ name }: Row): boolean => name.startsWith(OURS);
export const figuresOf = (columns: object): Figure[] => Object.keys(columns) as Figure[];
export const isOverloaded = (proof: string): boolean => proof.startsWith("overloaded");

/** Describes a server that fell behind or disconnected clients. Returns "ok" if no count is above zero. */
export function overloaded(counts: Readonly<Record<string, number>>): string {
  const signs = Object.entries(counts).flatMap(([sign, count]) =>
    count > 0 ? [`${formatNumber(count)} ${sign}`] : [],
  );
  return signs.length === 0 ? "ok" : `overloaded: ${signs.join(", ")}`;
}

/**
 * Returns the median of a figure's runs as `value`, which is NaN if it was not measured. For `worstP99` it is
 * the highest p99, because a median hides a stall in one run.
 */
export function rangeOf({ samples }: Row, figure: Figure): Record<"value" | "min" | "max", number> {
  const values = samples
    .map((sample) => sample[figure === "worstP99" ? "p99" : figure] ?? Number.NaN)
    .filter(Number.isFinite);
  const max = Math.max(...values);
  return { value: figure === "worstP99" ? max : median(values), min: Math.min(...values), max };
}

function formatFigure(figure: Figure, value: number): string {
  return Number.isFinite(value) ? FIGURES[figure][0](value) : "-";
}

export function formatMedian(row: Row, figure: Figure): string {
  return formatFigure(figure, rangeOf(row, figure).value);
}

/** Formats a figure like "3.48 ms (3.10–4.02)". A single run has no range. */
export function formatWithRange(row: Row, figure: Figure): string {
  const { value, min, max } = rangeOf(row, figure);
  if (row.samples.length < 2 || !Number.isFinite(value)) return formatFigure(figure, value);
  const ends = [min, max].map((end) => formatFigure(figure, end).replace(/\D+$/, ""));
  return `${formatFigure(figure, value)} (${ends.join("–")})`;
}

/** Returns the worst result of the runs' checks. A failure is worse than an overload. */
export function proofOf({ samples, failure }: Row): string {
  const faults = samples.map(({ proof }) => proof).filter((proof) => proof !== "ok");
  return faults.find((proof) => !isOverloaded(proof)) ?? failure ?? faults[0] ?? "ok";
}

/** Whether every row of this build passed its check. An overloaded Jangada does not pass. */
export function isProved(rows: readonly Row[]): boolean {
  return rows.every((row) => !isOurs(row) || proofOf(row) === "ok");
}

function isComparable(row: Row | undefined, figure: Figure): row is Row {
  return row !== undefined && proofOf(row) === "ok" && Number.isFinite(rangeOf(row, figure).value);
}

/** Returns the row with the best median among those that passed their check. */
export function bestOf(rows: readonly Row[], figure: Figure): Row | undefined {
  const score = (row: Row): number => rangeOf(row, figure).value * FIGURES[figure][1];
  return rows.filter((row) => isComparable(row, figure)).sort((one, other) => score(other) - score(one))[0];
}

/** Says how `ours` compares with `theirs`, such as "2.1x better". Overlapping ranges have no winner. */
export function verdictOf(ours: Row | undefined, theirs: Row | undefined, figure: Figure): string {
  const direction = FIGURES[figure][1];
  if (direction === 0 || !isComparable(ours, figure) || !isComparable(theirs, figure)) return "-";
  const our = rangeOf(ours, figure);
  const their = rangeOf(theirs, figure);
  if (our.min <= their.max && their.min <= our.max) return NO_DIFFERENCE;
  const word = (our.value - their.value) * direction > 0 ? "better" : "worse";
  const smaller = Math.min(our.value, their.value);
  if (smaller <= 0) return word;
  const factor = Math.max(our.value, their.value) / smaller;
  if (factor < 1.01) return NO_DIFFERENCE;
  return `${factor < 10 ? factor.toFixed(factor < 1.1 ? 2 : 1) : formatNumber(Math.round(factor))}x ${word}`;
}

export function describeSample(sample: Sample): string {
  const known = figuresOf(FIGURES).filter((figure) => Number.isFinite(sample[figure]));
  return [...known.map((one) => `${one} ${formatFigure(one, sample[one] ?? 0)}`), sample.proof].join(", ");
}

interface Layout {
  readonly title: string;
  readonly columns: Columns;
  readonly note: string;
}

const hasRanges = (rows: readonly Row[]): boolean => rows.some(({ samples }) => samples.length > 1);

function noiseNotes(rows: readonly Row[]): string[] {
  return hasRanges(rows) ? [] : ["Each row is a single run, so a difference may be noise."];
}

/** Returns the table for the terminal. Each other server's row is followed by a line that compares this build with it. */
export function tableOf({ title, columns, note }: Layout, rows: readonly Row[]): Table {
  const figures = figuresOf(columns).filter((figure) => figure !== "worstP99" || hasRanges(rows));
  const linesOf = (row: Row): string[][] => {
    const cells = figures.map((figure, at) => (at === 0 ? formatWithRange : formatMedian)(row, figure));
    const line = [row.work, row.name, ...cells, proofOf(row)];
    const ours = rows.find((one) => one.work === row.work && isOurs(one));
    if (ours === undefined || ours === row || row.name.startsWith(OLD) || proofOf(row) !== "ok")
      return [line];
    return [line, ["", `${ours.name} is`, ...figures.map((figure) => verdictOf(ours, row, figure)), ""]];
  };
  return {
    title,
    columns: ["work", "server", ...figures.map((figure) => columns[figure] ?? ""), "proof"],
    rows: rows.flatMap(linesOf),
    notes: [note, ...noiseNotes(rows)],
  };
}

/** Compares each row of this build with the row of the old build that has the same setup. */
export function newOverOld(columns: Columns, rows: readonly Row[]): Table {
  const figures = figuresOf(columns).filter((figure) => FIGURES[figure][1] !== 0 && figure !== "worstP99");
  const linesOf = (row: Row): string[][] => {
    const old = rows.find(({ work, name }) => work === row.work && name === row.name.replace(OURS, OLD));
    if (old === undefined || old === row) return [];
    return figures.map((figure) => [
      row.name.replace(OURS, row.work),
      columns[figure] ?? "",
      formatWithRange(row, figure),
      formatWithRange(old, figure),
      verdictOf(row, old, figure),
    ]);
  };
  return {
    title: "This build compared with the old one",
    columns: ["work", "figure", "new", "old", "new is"],
    rows: rows.flatMap(linesOf),
    notes: noiseNotes(rows),
  };
}
