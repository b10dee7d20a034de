/** Builds and runs the Go program in checker/, which checks the recorded operations with the linearizability checker Porcupine. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { runCommand } from "../../lib/commands.ts";
import { findProgram, repositoryRoot } from "../../lib/paths.ts";
import type { Operation } from "./history.ts";

export interface Checked {
  readonly file: string;
  /** The checker's result. It is `Unknown` if the check timed out. */
  readonly verdict: "Ok" | "Illegal" | "Unknown";
}

export type Check = (name: string, operations: readonly Operation[]) => Promise<Checked>;

/** Tests the model, and builds the checker. The program and the histories go into `directory`, and each check times out after `seconds`. */
export async function buildChecker(directory: string, seconds: number): Promise<Check> {
  if (findProgram("go") === null) throw new Error("the checker needs Go 1.27 or newer: put `go` on the PATH");
  const source = join(repositoryRoot(), "load/campaigns/linearizable/checker");
  const program = join(directory, "checker");
  await runCommand("go", "-C", source, "test");
  await runCommand("go", "-C", source, "build", "-buildvcs=false", "-o", program);
  return async (name, operations) => {
    const file = join(directory, `${name}.json`);
    writeFileSync(file, JSON.stringify(operations));
    const printed = await runCommand(program, `${seconds.toFixed(9)}s`, file);
    return { file, verdict: printed.trim() as Checked["verdict"] };
  };
}
