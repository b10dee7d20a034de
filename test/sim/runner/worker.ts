/** The child process that runs the seeds that its parent assigns, one at a time. */

import { PLANTS } from "../mutants/plants.ts";
import { type RunOptions, type RunResult, run } from "../simulation.ts";
import { cpuMsSince } from "./cpu.ts";

/** A run that the parent assigns. */
export interface Assignment extends Pick<RunOptions, "seed" | "nodes" | "length" | "mode" | "profile"> {
  /** The name of a bug from plants.ts to plant in the stores. */
  readonly plant?: string;
}

/** The result that is sent back to the parent. */
export interface Outcome {
  readonly result: RunResult;
  /** The CPU time of the run, which does not depend on the machine's load. */
  readonly cpuMs: number;
}

function optionsOf({ plant, ...options }: Assignment): RunOptions {
  if (plant === undefined) return options;
  const known = PLANTS.find(({ name }) => name === plant);
  if (known === undefined) throw new Error(`no bug is called "${plant}"`);
  return { ...options, seams: known.seams };
}

process.on("message", (assignment: Assignment) => {
  const begun = process.cpuUsage();
  run(optionsOf(assignment)).then(
    (result) => process.send?.({ result, cpuMs: cpuMsSince(begun) } satisfies Outcome),
    (error: unknown) => {
      process.stderr.write(`seed ${assignment.seed}, nodes ${assignment.nodes}: ${String(error)}\n`);
      process.exit(1);
    },
  );
});
process.on("disconnect", () => process.exit(0));
