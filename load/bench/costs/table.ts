/** Judges the measured rows, and formats them as a table. */
import { formatNumber, type Table } from "../../lib/table.ts";
import type { Size } from "./feature.ts";

/** One line of the table. Times are the milliseconds of one operation. */
export interface Line {
  readonly name: string;
  readonly work: string;
  readonly size?: Size | undefined;
  readonly grows?: boolean | undefined;
  /** The time at the usual size, and then at ten times that if the row has a size. */
  readonly ms: readonly number[];
  /** The other program, with its time at the larger size. It has no time if it is not installed. */
  readonly peer?: { readonly name: string; readonly ms?: number | undefined } | undefined;
  /** The highest acceptable multiple of the peer's time. */
  readonly target?: number | undefined;
  readonly failure?: string | undefined;
}

const GROWTH_MAX = { constant: 2, proportional: 10 } as const;

const growthOf = ({ ms: [usual = Number.NaN, tenfold = Number.NaN] }: Line): number => tenfold / usual;
const timesPeerOf = ({ ms, peer }: Line): number => (ms.at(-1) ?? Number.NaN) / (peer?.ms ?? Number.NaN);

/** Returns whether an operation costs more at ten times the size than its input and result explain. */
export function growsTooFast(line: Line): boolean {
  return growthOf(line) > (line.grows ? GROWTH_MAX.proportional : GROWTH_MAX.constant);
}

export const hasFailed = (lines: readonly Line[]): boolean =>
  lines.some(({ failure }) => failure !== undefined);

function verdictOf(line: Line): string {
  if (line.failure !== undefined) return "FAILED";
  const missesTarget = line.target !== undefined && timesPeerOf(line) > line.target;
  return [...(growsTooFast(line) ? ["GROWS"] : []), ...(missesTarget ? ["MISSES"] : [])].join(", ");
}

/** Formats a number with two significant digits, or with more if it is 100 or higher. */
function formatFigure(value: number | undefined): string {
  if (value === undefined || !Number.isFinite(value)) return "-";
  return value < 9.95 ? value.toPrecision(2) : formatNumber(Math.round(value));
}

export function cellsOf(line: Line): string[] {
  const { name, work, size, grows, ms, peer, target } = line;
  return [
    ...[name, work, size === undefined ? "-" : `${formatNumber(size[0])} ${size[1]}`, grows ? "yes" : ""],
    ...[ms[0], ms[1], growthOf(line)].map(formatFigure),
    ...(peer === undefined
      ? ["", "", ""]
      : [peer.name, formatFigure(peer.ms), formatFigure(timesPeerOf(line))]),
    ...[target === undefined ? "" : formatFigure(target), verdictOf(line)],
  ];
}

export function tableOf(lines: readonly Line[]): Table {
  return {
    title: "The cost of each operation",
    columns: [
      ...["row", "one operation", "usual size", "input or result grows", "ms", "ms at 10x", "ratio"],
      ...["peer", "peer's ms", "times peer", "target", "verdict"],
    ],
    rows: lines.map(cellsOf),
    notes: [
      'Times are the CPU time of the server. A row that ends in "command" has that of the command instead, and one that ends in "elapsed" has the inverse of a rate.',
      `GROWS marks a ratio above ${GROWTH_MAX.constant}, or above ${GROWTH_MAX.proportional} if the input or result grows with the size. MISSES marks a row above its target, which is a multiple of the peer's time. Peers run at the larger size.`,
      ...lines.flatMap(({ name, failure }) => (failure === undefined ? [] : `${name} failed: ${failure}`)),
    ],
  };
}
