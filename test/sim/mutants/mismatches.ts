/** Checks that a mutant's edits still fit the source. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import type { Mutant } from "./mutant.ts";

/** Returns an error line for each of the mutant's search texts that does not occur exactly once in the source. */
export function mismatches({ edits }: Mutant): string[] {
  return edits.flatMap(({ file, find }) => {
    const path = join(repositoryRoot(), file);
    if (!existsSync(path)) return [`${file} does not exist`];
    const times = readFileSync(path, "utf8").split(find).length - 1;
    return times === 1 ? [] : [`${file} has this ${times} times, not once: ${JSON.stringify(find)}`];
  });
}
