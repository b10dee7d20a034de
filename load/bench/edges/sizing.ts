/** What a message costs in a member and in an edge, and the rates that follow for machines with more cores. */
import { sum } from "../../lib/statistics.js";
import { formatNumber, type Table } from "../../lib/table.js";

/** Microseconds of processor time for each message, in a run in which some edges have clients and one has none. */
export interface Spread {
  readonly member: number;
  /** The edges that have clients. */
  readonly busy: readonly number[];
  readonly idle: number;
}

/** Microseconds of processor time for each message. docs/edges.md explains them. */
export type Costs = Readonly<Record<"log" | "feed" | "apply" | "serve", number>>;

const MICROSECONDS = 1e6;

/** Noise can make the member look cheaper with more edges, which would promise a gain from every further edge. */
export function costsOf(few: Spread, many: Spread): Costs {
  const feed = Math.max(0, (many.member - few.member) / (many.busy.length - few.busy.length));
  return {
    log: many.member - feed * (many.busy.length + 1),
    feed,
    apply: many.idle,
    serve: sum(many.busy) - many.busy.length * many.idle,
  };
}

/** The messages a second that fill the member's core, and those that fill the core of each edge. */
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

/** One core is the member's, and each of the others has a worker. */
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
