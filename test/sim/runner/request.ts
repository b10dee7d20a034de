/** Parses the simulator's command line. */
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import { numberOf } from "../../support/command-line.ts";
import type { Length, Size } from "../profile.ts";
import type { RunOptions } from "../simulation.ts";

export const SIZES: readonly Size[] = [1, 3, 5];
const MODES = ["both", "safety", "liveness", "black-holes", "groups", "power-cuts"] as const;

export interface Request {
  readonly first: number;
  readonly seeds: number;
  /** The cluster size, or `null` for a mix of sizes. */
  readonly nodes: Size | null;
  readonly length: Length;
  readonly mode: (typeof MODES)[number];
  /** Whether every run has edges, regardless of its seed. */
  readonly hasEdges: boolean;
  readonly jobs: number;
  /** Whether a single seed is run, in this process. */
  readonly isOne: boolean;
  readonly trace: boolean;
  readonly shrink: boolean;
  /** The options of a shrunk run to replay. */
  readonly replay: RunOptions | null;
}

/** Returns the parsed arguments, or `null` for --help. Throws if they are invalid. */
export function requestOf(args?: readonly string[]): Request | null {
  const { values } = parseArgs({
    args: args === undefined ? undefined : [...args],
    options: {
      seeds: { type: "string", default: "100" },
      first: { type: "string", default: "1" },
      seed: { type: "string" },
      nodes: { type: "string" },
      short: { type: "boolean", default: false },
      edges: { type: "boolean", default: false },
      mode: { type: "string", default: "both" },
      jobs: { type: "string", default: String(availableParallelism()) },
      trace: { type: "boolean", default: false },
      shrink: { type: "boolean", default: false },
      replay: { type: "string" },
      help: { type: "boolean", default: false },
    },
  });
  if (values.help) return null;
  const nodes = SIZES.find((known) => String(known) === values.nodes) ?? null;
  if (values.nodes !== undefined && nodes === null) throw new Error("--nodes takes 1, 3 or 5");
  const replay: RunOptions | null = values.replay === undefined ? null : JSON.parse(values.replay);
  const mode = MODES.find((known) => known === values.mode);
  if (mode === undefined) throw new Error(`--mode takes ${MODES.join(", ")}`);
  const isOne = values.seed !== undefined || replay !== null;
  return {
    first: numberOf(values.seed ?? values.first, values.seed === undefined ? "first" : "seed"),
    seeds: isOne ? 1 : numberOf(values.seeds, "seeds"),
    nodes: mode === "power-cuts" ? 1 : nodes,
    length: values.short || mode === "groups" ? "short" : "long",
    mode,
    hasEdges: values.edges,
    jobs: Math.max(1, numberOf(values.jobs, "jobs")),
    isOne,
    trace: values.trace,
    shrink: values.shrink,
    replay,
  };
}
