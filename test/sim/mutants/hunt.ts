/**
 * Checks that the simulator detects one deliberately planted bug, by running seeds until one fails. The bug counts as
 * found only if the failure is the expected one, and the same seed passes without the bug.
 */
import { Worker } from "../runner/crew.ts";
import type { Assignment } from "../runner/worker.ts";
import type { Edit, Mutant } from "./mutant.ts";

/** The bug to search for. It is planted either in a simulated store or by edits of the source. */
export interface Quarry extends Pick<Mutant, "nodes" | "conditions" | "shows"> {
  readonly edits?: readonly Edit[];
  readonly plant?: string;
}

export interface Finding {
  /** The number of seeds that were run. */
  readonly seeds: number;
  /** The violation that the simulator reported, or `null` if it reported none. */
  readonly said: string | null;
  /** Why the violation does not count as finding the bug, or `null` if it counts. */
  readonly objection: string | null;
}

/** Matches the report of a process that died or hung. Such a report does not count as a violated invariant. */
const DEATH = /^(its process ended|hangs)/;

/** How often a dead or hung process is replaced. A changed program may loop for ever. */
const DEATHS_MAX = 3;
const HANG_MS = 60_000;

/** The search gives up after this many seeds have shown an unexpected violation, such as a lack of progress. */
const OTHERWISE_MAX = 20;

async function objectionOfSound(assignment: Assignment): Promise<string | null> {
  const sound = new Worker();
  const { result } = await sound.run(assignment);
  sound.end();
  return result.violation === null ? null : `the sound program breaks a rule there, too: ${result.violation}`;
}

/** Runs one seed after another until the bug shows, up to `seedsMax` seeds. */
export async function hunt(quarry: Quarry, seedsMax: number): Promise<Finding> {
  const { nodes, conditions, shows, edits = [], plant } = quarry;
  // Turn off users, consumers and delays by default. They slow the search, and change which seed shows the bug.
  const profile = { hasUsers: false, workers: 0, hasDelays: false, ...conditions?.profile };
  const editor = new URL(
    `apply-edits.ts?edits=${encodeURIComponent(JSON.stringify(edits))}`,
    import.meta.url,
  );
  const options = { hangMs: HANG_MS, execArgv: ["--import", editor.href] };
  let worker = new Worker(options);
  let deaths = 0;
  let otherwise = 0;
  let last: string | null = null;
  try {
    for (let seeds = 1; seeds <= seedsMax; seeds += 1) {
      const assignment: Assignment = { seed: seeds, nodes, length: "short", ...conditions, profile };
      const { result } = await worker.run(plant === undefined ? assignment : { ...assignment, plant });
      const said = result.violation;
      if (said === null) continue;
      last = said;
      if (DEATH.test(said)) {
        deaths += 1;
        if (deaths === DEATHS_MAX) return { seeds, said, objection: "the program died of it" };
        worker.end();
        worker = new Worker(options);
        continue;
      }
      if (shows.test(said)) return { seeds, said, objection: await objectionOfSound(assignment) };
      otherwise += 1;
      if (otherwise < OTHERWISE_MAX) continue;
      return { seeds, said, objection: `it says something else than ${shows}` };
    }
    return { seeds: seedsMax, said: last, objection: "not found" };
  } finally {
    worker.end();
  }
}
