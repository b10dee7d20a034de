/** Computes the CPU cost of a message in a member and in an edge, and extrapolates rates for more cores. */
import { sum } from "../../lib/statistics.ts";
import { formatNumber, type Table } from "../../lib/table.ts";

/** The CPU microseconds that each process spends on a message, measured in a run in which exactly one edge has no clients. */
export interface Spread {
  readonly member: number;
  /** The values of the edges that have clients. */
  readonly busy: readonly number[];
  readonly idle: number;
}

/** The components of a message's CPU time, in microseconds. docs/operations/edges.md explains them. */
export type Costs = Readonly<Record<"log" | "feed" | "apply" | "serve", number>>;

const MICROSECONDS = 1e6;

/** Derives the costs from a run with few edges and a run with many. Noise could make the `feed` cost negative, so it is at least 0. */
export function costsOf(few: Spread, many: Spread): Costs {
  const feed = Math.max(0, (many.member - few.member) / (many.busy.length - few.busy.length));
  return {
    log: many.member - feed * (many.busy.length + 1),
    feed,
    apply: many.idle,
    serve: sum(many.busy) - many.busy.length * many.idle,
  };
}

/** Returns the message rates that would saturate the member's core, and each edge's core. */
function ceilings({ log, feed, apply, serve }: Costs, edges: number): { member: number; edge: number } {
  return { member: MICROSECONDS / (log + feed * edges), edge: MICROSECONDS / (apply + serve / edges) };
}

function rateWith(costs: Costs, edges: number): number {
  const { member, edge } = ceilings(costs, edges);
  return Math.min(member, edge);
}

/** The number of edges, up to `most`, with the highest rate. */
function bestEdges(costs: Costs, most: number): number {
  let best = 1;
  for (let edges = 2; edges <= most; edges++)
    if (rateWith(costs, edges) > rateWith(costs, best)) best = edges;
  return best;
}

export function costTable(costs: Costs, alone: number): Table {
  const rows = [
    ["a node without workers: everything", alone],
    ["log: the member, for every message", costs.log],
    ["feed: the member, for every message and edge", costs.feed],
    ["apply: each edge, for every message of the cluster", costs.apply],
    ["serve: the edges of its publisher and its subscriber", costs.serve],
  ] as const;
  return {
    title: "The cost of a message, measured",
    columns: ["cost", "processor time"],
    rows: rows.map(([name, cost]) => [name, `${formatNumber(cost)} µs`]),
  };
}

/** Tabulates the predicted rates, assuming one core for the member and one worker on each other core. */
export function computedTable(costs: Costs, sizes: readonly number[]): Table {
  const rounded = (rate: number): string => formatNumber(Number(rate.toPrecision(2)));
  const row = (cores: number): string[] => {
    const { member, edge } = ceilings(costs, cores - 1);
    const rate = rateWith(costs, cores - 1);
    return [String(cores), String(cores - 1), ...[edge, member, rate].map(rounded)];
  };
  const best = bestEdges(costs, Math.max(...sizes) - 1);
  return {
    title: "Messages a second, computed from these costs",
    columns: ["cores", "workers", "the workers' limit", "the member's limit", "rate"],
    rows: sizes.map(row),
    notes: [
      "With N workers, their limit is 1 s / (apply + serve / N), and the member's is 1 s / (log + feed * N).",
      `The rate is highest with ${best} workers, at ${rounded(rateWith(costs, best))} messages a second.`,
    ],
  };
}
