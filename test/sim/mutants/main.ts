/**
 * The command `npm run campaign mutants [-- --only TEXT] [--jobs J] [--seeds-max N] [--check]`, which tests the
 * simulator itself. It adds one deliberate bug at a time to the program, and runs seeds until the simulator detects it.
 *
 * Most bugs are added by search and replace, so the command first lists any search text that no longer matches the
 * source. With `--check`, it does nothing else. It exits with 1 if a text does not match or a bug is not found.
 */
import { availableParallelism } from "node:os";
import { Options } from "../../../load/lib/options.ts";
import { runMain } from "../../../load/lib/support.ts";
import { type Finding, hunt } from "./hunt.ts";
import { mismatches } from "./mismatches.ts";
import type { Mutant } from "./mutant.ts";
import { MUTANTS } from "./mutants.ts";
import { PLANTS, type Plant } from "./plants.ts";

/** The default limit on seeds for each bug. It is generous, because any product change alters which seed shows a bug. */
const SEEDS_MAX = 400;

type Bug = Mutant | Plant;

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

/** Prints the search texts that do not match, and returns the bugs that can be planted. */
function plantable(bugs: readonly Bug[]): Bug[] {
  return bugs.filter((bug) => {
    const lines = "edits" in bug ? mismatches(bug) : [];
    if (lines.length > 0) print([`CANNOT BE PLANTED: ${bug.name}`, ...lines].join("\n    "));
    return lines.length === 0;
  });
}

function plantAndHunt(bug: Bug, seedsMax: number): Promise<Finding> {
  return hunt("edits" in bug ? bug : { nodes: bug.nodes, shows: bug.shows, plant: bug.name }, seedsMax);
}

/** Searches for each bug, prints the result, and returns how many bugs were found. */
async function huntAll(bugs: readonly Bug[], jobs: number, seedsMax: number): Promise<number> {
  const waiting = [...bugs];
  let found = 0;
  const work = async (): Promise<void> => {
    for (let bug = waiting.shift(); bug !== undefined; bug = waiting.shift()) {
      const begunMs = performance.now();
      const { seeds, said, objection } = await plantAndHunt(bug, seedsMax);
      if (objection === null) found += 1;
      const verdict = objection === null ? "found" : `NOT FOUND (${objection})`;
      const seconds = ((performance.now() - begunMs) / 1_000).toFixed(0);
      const rule = "rule" in bug ? ` (${bug.rule})` : "";
      print(
        `${verdict} after ${seeds} seeds, ${seconds} s, ${bug.nodes} nodes: ${bug.name}${rule}\n    ${said ?? "-"}`,
      );
    }
  };
  await Promise.all(Array.from({ length: jobs }, work));
  return found;
}

async function main(): Promise<number> {
  const given = new Options(["only", "jobs", "seeds-max"], ["check"]);
  const only = given.text("only", "");
  const jobs = given.number("jobs", availableParallelism());
  const seedsMax = given.number("seeds-max", SEEDS_MAX);
  const chosen = [...MUTANTS, ...PLANTS].filter(({ name }) => name.includes(only));
  if (chosen.length === 0) {
    print(`No planted bug has "${only}" in its name.`);
    return 1;
  }
  const bugs = plantable(chosen);
  const isWhole = bugs.length === chosen.length;
  print(`${bugs.length} of ${chosen.length} bugs can be planted.`);
  if (!isWhole) print("Update the search texts of the others in test/sim/mutants/.");
  if (given.has("check")) return isWhole ? 0 : 1;
  const found = await huntAll(bugs, jobs, seedsMax);
  print(`${chosen.length} planted bugs, ${chosen.length - found} not found`);
  return found === chosen.length ? 0 : 1;
}

runMain(main);
