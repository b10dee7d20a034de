/** Turns one workload's samples into its table, its chart and its rows of the summary. */
import { groupBy } from "../../lib/support.ts";
import { markdownTable } from "../../lib/table.ts";
import { type Panel, type Pen, svgOf } from "../chart.ts";
import {
  bestOf,
  type Figure,
  figuresOf,
  formatMedian,
  formatWithRange,
  isOurs,
  isOverloaded,
  OURS,
  proofOf,
  type Row,
  rangeOf,
  verdictOf,
} from "../report.ts";
import type { Section } from "../rounds.ts";

/** If the single-threaded load generator uses this fraction of a core or more, it may be what limits the result. */
const BUSY_LOAD_CPU = 0.8;

const displayName = (name: string): string => name.replace(OURS, "Jangada");

/** Groups the rows by workload. Jangada comes first in each group, followed by the servers that sync to disk. */
function byWork(rows: readonly Row[]): Row[][] {
  const rank = (row: Row): number => (isOurs(row) ? 0 : row.syncs ? 1 : 2);
  return [...groupBy(rows, ({ work }) => work).values()].map((group) =>
    [...group].sort((one, other) => rank(one) - rank(other)),
  );
}

/** The server's name, with a warning if its figures are not comparable. */
function labelOf(row: Row): string {
  const proof = proofOf(row);
  if (proof === "ok") return displayName(row.name);
  const state = isOverloaded(proof) ? "overloaded" : row.samples.length === 0 ? "not measured" : "failed";
  return `${displayName(row.name)} (${state})`;
}

/** Each headline figure is followed by a column that compares Jangada with the row's server. */
export function sectionTable({ columns, headlines }: Section, rows: readonly Row[]): string {
  const groups = byWork(rows);
  const line = (
    labels: readonly string[],
    value: (figure: Figure) => string,
    verdict: (figure: Figure) => string,
  ): string[] => [
    ...labels.slice(groups.length > 1 ? 0 : 1),
    ...figuresOf(columns).flatMap((figure) =>
      headlines.some((one) => one.figure === figure) ? [value(figure), verdict(figure)] : [value(figure)],
    ),
  ];
  const headings = line(
    ["load", "server", "syncs"],
    (figure) => columns[figure] ?? "",
    () => "Jangada is",
  );
  const lines = groups.flatMap((group) =>
    group.map((row, at) =>
      line(
        [at === 0 ? row.work : "", labelOf(row), row.syncs ? "yes" : "no"],
        (figure) => formatWithRange(row, figure),
        (figure) => (isOurs(row) ? "" : verdictOf(group.find(isOurs), row, figure)),
      ),
    ),
  );
  return markdownTable(headings, lines);
}

/** Lists the rows that failed their check, and those that the load generator may have limited. */
export function remarksOf(rows: readonly Row[]): string[] {
  return rows.flatMap((row) => {
    const subject = `- ${displayName(row.name)} (${row.work})`;
    const remarks: string[] = [];
    if (proofOf(row) !== "ok") remarks.push(`${subject}: \`${proofOf(row).replaceAll("`", "'")}\``);
    if (rangeOf(row, "loadCpu").value >= BUSY_LOAD_CPU) {
      const used = formatMedian(row, "loadCpu");
      remarks.push(`${subject}: the load generator used ${used} of a core, and may be the bottleneck.`);
    }
    return remarks;
  });
}

/** Returns the servers to compare Jangada with: the best one that syncs to disk, and then the best one overall if that is another. */
function bestPeers(rows: readonly Row[], figure: Figure): (Row | undefined)[] {
  const peers = rows.filter((row) => !isOurs(row));
  const best = bestOf(peers, figure) ?? peers[0];
  const syncing = peers.filter(({ syncs }) => syncs);
  return [...new Set([bestOf(syncing, figure) ?? best, best])];
}

export function summaryRows({ title, columns, headlines }: Section, rows: readonly Row[]): string[][] {
  const anchor = title
    .toLowerCase()
    .replace(/[^\w -]/g, "")
    .replaceAll(" ", "-");
  return headlines.flatMap(({ figure, work = rows.at(-1)?.work }) => {
    const group = rows.filter((row) => row.work === work);
    const ours = group.find(isOurs);
    if (ours === undefined) return [];
    const describe = (row: Row): string =>
      proofOf(row) === "ok" ? `${row.name}: ${formatMedian(row, figure)}` : labelOf(row);
    return bestPeers(group, figure).map((peer) => [
      `[${title}](#${anchor}): ${work}`,
      columns[figure] ?? figure,
      proofOf(ours) === "ok" ? formatMedian(ours, figure) : labelOf(ours),
      ...(peer === undefined ? ["-", "-"] : [describe(peer), peer.syncs ? "yes" : "no"]),
      verdictOf(ours, peer, figure),
    ]);
  });
}

function barPanels({ columns }: Section, groups: readonly Row[][]): Panel[] {
  const penOf = (row: Row): Pen => (!row.syncs ? "third" : isOurs(row) ? "ours" : "peer");
  const panelOf = (group: readonly Row[], figure: Figure): Panel => ({
    title: `${columns[figure]}${groups.length > 1 ? `, ${group[0]?.work}` : ""}`,
    bars: group
      .map((row) => ({
        label: `${labelOf(row)}: ${formatMedian(row, figure)}`,
        pen: penOf(row),
        ...rangeOf(row, figure),
      }))
      .filter(({ value }) => Number.isFinite(value)),
  });
  const figures = figuresOf(columns).slice(0, 2);
  return groups.flatMap((group) => figures.map((figure) => panelOf(group, figure)));
}

export function sectionChart(section: Section, rows: readonly Row[]): string {
  const { title, chart } = section;
  const groups = byWork(rows);
  if (chart === undefined) {
    const grey = rows.every(({ syncs }) => syncs) ? "" : " Grey servers do not sync each message.";
    const caption = `Bars show the median, and whiskers the range.${grey}`;
    return svgOf(title, caption, barPanels(section, groups));
  }
  const renamed = (panel: Panel): Panel =>
    "curves" in panel
      ? { ...panel, curves: panel.curves.map((curve) => ({ ...curve, name: displayName(curve.name) })) }
      : panel;
  return svgOf(title, chart.caption, chart.panels(groups.flat()).map(renamed));
}
