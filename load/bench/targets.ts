/** The targets, and whether the measured rows meet them. */
import { formatNumber, type Table } from "../lib/table.js";
import { PARTS, type PartName } from "./parts.js";
import { type Figure, formatFigure, formatRatio, medianOf, OLD, OURS, proofOf, type Row } from "./report.js";

/** A connected client's p99 while a crowd arrives, over its calm p99: at most. */
export const HANDSHAKES_TARGET = 2;
/** The processor time of a publish is to be half of this commit's. */
const BASELINE = "fb81f78";

const BOUNDS = {
  "at most": (value: number, limit: number) => value <= limit,
  "at least": (value: number, limit: number) => value >= limit,
  under: (value: number, limit: number) => value < limit,
  above: (value: number, limit: number) => value > limit,
};

/** With `over`, the limit is a ratio to that server's figure. */
type Target = readonly [
  part: PartName,
  work: string,
  server: string,
  figure: Figure,
  bound: keyof typeof BOUNDS,
  limit: number,
  over?: string,
];

const ONE = "100 B, window 1";
const OVER_NAIVE = { 0: 0.9, 50: 15, 100: 25, 500: 80, 1000: 130, 2000: 220 };

const TARGETS: readonly Target[] = [
  ["cluster", ONE, OURS, "p50", "at most", 1, "etcd"],
  ["cluster", ONE, OURS, "cpuEach", "at most", 0.5, `${OLD} ${BASELINE}`],
  ["single", ONE, OURS, "p50", "at most", 1.5, "bare durable write"],
  ...[OURS, `${OURS}, three nodes`].flatMap((server): Target[] => [
    ["rest", "no client", server, "core", "under", 0.003],
    ["rest", "no client", server, "wakeUps", "under", 15],
  ]),
  ["connections", "10,000 connections", OURS, "connected", "at most", 4],
  ["connections", "10,000 connections", OURS, "rate", "at least", 1, "mosquitto"],
  ...[OURS, `${OURS}, TLS`].flatMap((server): Target[] => [
    ["tls-sse", "2,000 event streams", `${server}, all cores`, "deliveries", "at least", 1.6, server],
    ["tls-mqtt", "500 subscribers", `${server}, all cores`, "rate", "at least", 1.6, server],
  ]),
  ...Object.entries(OVER_NAIVE).map(([count, limit]): Target => {
    const work = `${formatNumber(Number(count))} event streams`;
    return ["http", work, OURS, "rate", "at least", limit, "naive Node"];
  }),
  ["live-app", "50 browsers", OURS, "rate", "above", 1, "Redis"],
];

/** The outcome of a part. A program of its own gives a table and no rows. */
export interface Outcome {
  readonly rows: readonly Row[];
  readonly table: Table;
  readonly isProved: boolean;
}

function judge([part, work, server, figure, bound, limit, over]: Target, rows: readonly Row[]): string[] {
  const find = (name: string): Row | undefined =>
    rows.find(
      (row) => row.work === work && (row.name === name || (row.name === OLD && row.version === name)),
    );
  const [ours, theirs] = [find(server), over === undefined ? undefined : find(over)];
  const value = medianOf(ours, figure) / (over === undefined ? 1 : medianOf(theirs, figure));
  const isProved = [ours, theirs].every((row) => row === undefined || proofOf(row) === "ok");
  const verdict = isProved ? (BOUNDS[bound](value, limit) ? "met" : "not met") : "not met: no proof";
  return [
    `${PARTS[part].title}: ${server.replace(OURS, work)}`,
    `${PARTS[part].columns[figure]} ${bound} ${over === undefined ? formatFigure(figure, limit) : `${limit}x ${over}`}`,
    over === undefined ? formatFigure(figure, value) : formatRatio(value),
    Number.isFinite(value) ? verdict : "not measured",
  ];
}

function judgeHandshakes(outcome: Outcome | undefined): string[] {
  const target = ["A flood of handshakes", `no election, p99 at most ${HANDSHAKES_TARGET}x the calm one`];
  const crowds = outcome?.table.rows ?? [];
  if (crowds.length === 0) return [...target, "-", "not measured"];
  const met = crowds.filter((cells) => cells.includes("met")).length;
  return [
    ...target,
    `${met} of ${crowds.length} crowds`,
    outcome?.isProved && met === crowds.length ? "met" : "not met",
  ];
}

export function targetTable(outcomes: ReadonlyMap<string, Outcome>): Table {
  const rows = TARGETS.map((target) => judge(target, outcomes.get(target[0])?.rows ?? []));
  return {
    title: "Targets",
    columns: ["work", "target", "measured", "verdict"],
    rows: [...rows, judgeHandshakes(outcomes.get("handshakes"))],
  };
}
