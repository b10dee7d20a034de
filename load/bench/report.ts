/** Samples become tables: medians beside the peers, and this build over an older one. */
import { median, spread } from "../lib/statistics.js";
import { formatMs, formatNumber, formatPercent, type Table } from "../lib/table.js";

const unit =
  (name: string) =>
  (value: number): string =>
    `${formatNumber(value)}${name}`;

const formatSeconds = (seconds: number): string => `${seconds.toFixed(2)} s`;

/** Each figure's format, and whether more (1) or less (-1) is better; 0 for a figure that only explains others. */
const FIGURES = {
  rate: [unit(""), 1],
  deliveries: [unit(""), 1],
  p50: [formatMs, -1],
  p99: [formatMs, -1],
  p999: [formatMs, -1],
  worstP99: [formatMs, -1],
  cpuEach: [(value: number): string => `${value < 10 ? value.toFixed(2) : formatNumber(value)} µs`, -1],
  core: [(share: number): string => `${(share * 100).toFixed(2)}%`, -1],
  memory: [unit(" MiB"), -1],
  processor: [(share: number): string => `${formatNumber(share * 100)}%`, -1],
  bytesEach: [unit(" B"), -1],
  liveEach: [unit(" B"), -1],
  allocatedEach: [unit(" B"), -1],
  peakMemory: [unit(" MiB"), -1],
  dailyGb: [(gb: number): string => `${gb.toFixed(2)} GB`, -1],
  flushes: [(perSecond: number): string => perSecond.toFixed(2), -1],
  writtenEach: [(kib: number): string => `${kib.toFixed(1)} KiB`, -1],
  history: [formatMs, -1],
  first: [formatMs, -1],
  again: [formatMs, -1],
  ready: [formatSeconds, -1],
  entry: [formatSeconds, -1],
  entryCpu: [formatSeconds, -1],
  outage: [formatMs, -1],
  network: [unit(" KiB/s"), -1],
  serverCpu: [formatPercent, 0],
  loadCpu: [formatPercent, 0],
} as const;

export type Figure = keyof typeof FIGURES;
/** Headings by figure. Ratio and spread are those of the first. */
export type Columns = Partial<Record<Figure, string>>;
export const LATENCY: Columns = { p50: "p50", p99: "p99", p999: "p99.9" };
export const CPU: Columns = { serverCpu: "server CPU", loadCpu: "load CPU" };

export type Figures = Partial<Record<Figure, number>>;

export interface Sample extends Figures {
  /** "ok", or the fault. */
  readonly proof: string;
  /** The parts of one run that stand for rounds. */
  readonly stretches?: readonly Figures[];
  /** Figures that were sampled during the run, for a chart over time. */
  readonly timeline?: readonly (Figures & { readonly second: number })[];
}

export interface Row {
  readonly work: string;
  readonly name: string;
  /** Program and version of a peer. */
  readonly version?: string | undefined;
  /** Whether the server syncs a message to disk before it acknowledges or delivers it. */
  readonly syncs?: boolean | undefined;
  readonly samples: Sample[];
  /** The reason for missing samples. */
  failure?: string | undefined;
}

/** The names of this build's rows begin with `OURS`, those of the other build with `OLD`. */
export const OURS = "jangada";
export const OLD = "old build";

const figuresOf = (columns: object): Figure[] => Object.keys(columns) as Figure[];
const valuesOf = (row: Row | undefined, figure: Figure): number[] =>
  (row?.samples ?? []).map((sample) => sample[figure] ?? Number.NaN);

/** The figure over all rounds: their median, except for `worstP99`, since a median hides a stall in one round. */
function overRounds(row: Row | undefined, figure: Figure): number {
  return figure === "worstP99" ? Math.max(...valuesOf(row, "p99")) : median(valuesOf(row, figure));
}

const hasRounds = (rows: readonly Row[]): boolean => rows.some(({ samples }) => samples.length > 1);

/** NaN for one round, which says nothing about noise. */
function spreadOf(row: Row, figure: Figure): number {
  return row.samples.length < 2 ? Number.NaN : spread(valuesOf(row, figure));
}

function formatFigure(figure: Figure, value: number): string {
  return Number.isFinite(value) ? FIGURES[figure][0](value) : "-";
}

function formatRatio(ratio: number): string {
  return Number.isFinite(ratio) ? `${ratio.toFixed(ratio < 10 ? 2 : 1)}x` : "-";
}

/** The worst of all rounds. */
export function proofOf({ samples, failure }: Row): string {
  return samples.find(({ proof }) => proof !== "ok")?.proof ?? failure ?? "ok";
}

/** Whether every row of this build has its proof. */
export function isProved(rows: readonly Row[]): boolean {
  return rows.every((row) => !row.name.startsWith(OURS) || proofOf(row) === "ok");
}

export function describeSample(sample: Sample): string {
  const known = figuresOf(FIGURES).filter((figure) => Number.isFinite(sample[figure]));
  return [...known.map((one) => `${one} ${formatFigure(one, sample[one] ?? 0)}`), sample.proof].join(", ");
}

interface Layout {
  readonly title: string;
  readonly columns: Columns;
  readonly note: string;
  readonly hasAllRatios?: boolean;
}

/** A peer's figures are compared with this build's first row, those of the old build with the row that was started alike. */
function cellsWithRatios(columns: Columns, rows: readonly Row[], row: Row): string[] {
  const isRival = (name: string): boolean =>
    row.name.startsWith(OLD) ? name === row.name.replace(OLD, OURS) : name.startsWith(OURS);
  const ours = rows.find(({ work, name }) => work === row.work && isRival(name));
  const cellOf = (figure: Figure): string => {
    const value = overRounds(row, figure);
    const ratio = overRounds(ours, figure) / value;
    const hasRatio =
      !row.name.startsWith(OURS) &&
      FIGURES[figure][1] !== 0 &&
      Number.isFinite(ratio) &&
      Number.isFinite(value);
    return formatFigure(figure, value) + (hasRatio ? ` (${formatRatio(ratio)})` : "");
  };
  return [row.work, row.name, ...figuresOf(columns).map(cellOf), proofOf(row)];
}

export function tableOf({ title, columns: all, note, hasAllRatios }: Layout, rows: readonly Row[]): Table {
  const { worstP99: _ofRounds, ...ofOneRound } = all;
  const columns = hasRounds(rows) ? all : ofOneRound;
  if (hasAllRatios) {
    const cells = rows.map((row) => cellsWithRatios(columns, rows, row));
    return {
      title,
      columns: ["work", "server", ...Object.values(columns), "proof"],
      rows: cells,
      notes: [note],
    };
  }
  const [first = "rate", ...others] = figuresOf(columns);
  const [heading = "", ...headings] = Object.values(columns);
  const cellsOf = (row: Row): string[] => {
    const ours = rows.find(({ work, name }) => work === row.work && name.startsWith(OURS));
    const cell = (figure: Figure): string => formatFigure(figure, overRounds(row, figure));
    const ratio = row === ours ? "" : formatRatio(overRounds(ours, first) / overRounds(row, first));
    return [
      row.work,
      row.name,
      cell(first),
      ratio,
      ...(hasRounds(rows) ? [formatPercent(spreadOf(row, first))] : []),
      ...others.map(cell),
      proofOf(row),
    ];
  };
  return {
    title,
    columns: [
      "work",
      "server",
      heading,
      "jangada is",
      ...(hasRounds(rows) ? ["spread"] : []),
      ...headings,
      "proof",
    ],
    rows: rows.map(cellsOf),
    notes: [note],
  };
}

function compare(row: Row, old: Row, figure: Figure): string[] {
  const [ours, theirs] = [overRounds(row, figure), overRounds(old, figure)];
  const spreads = [spreadOf(row, figure), spreadOf(old, figure)];
  const gain = (ours / theirs - 1) * FIGURES[figure][1];
  const beyond = Math.abs(gain) - Math.max(...spreads);
  const verdict = beyond <= 0 ? "within the spread" : gain > 0 ? "better" : "WORSE";
  const medians = [ours, theirs].map((value) => formatFigure(figure, value));
  return [
    ...medians,
    formatRatio(ours / theirs),
    spreads.map(formatPercent).join(" / "),
    Number.isNaN(beyond) ? "-" : verdict,
  ];
}

export function newOverOld(columns: Columns, rows: readonly Row[]): Table {
  const figures = figuresOf(columns).filter((figure) => FIGURES[figure][1] !== 0 && figure !== "worstP99");
  const linesOf = (row: Row): string[][] => {
    const old = rows.find(({ work, name }) => work === row.work && name === row.name.replace(OURS, OLD));
    if (old === undefined || old === row) return [];
    const work = row.name.replace(OURS, row.work);
    return figures.map((figure) => [work, columns[figure] ?? "", ...compare(row, old, figure)]);
  };
  return {
    title: "New over old",
    columns: ["work", "figure", "new", "old", "new / old", "spread", "new is"],
    rows: rows.flatMap(linesOf),
  };
}
