/**
 * Runs seed after seed with one planted bug until the simulator sees it. The bug counts as found only if the simulator reports the
 * expected violation and the unchanged program passes the same seed.
 */
import { join } from "node:path";
import { repositoryRoot } from "../../../load/lib/paths.js";
import { Worker } from "../runner/crew.js";
import type { Assignment } from "../runner/worker.js";
import type { Mutant } from "./mutant.js";

/** A bug planted at a port, or a changed program. */
export interface Quarry extends Pick<Mutant, "nodes" | "conditions" | "shows"> {
  /** Of the simulator to run; `undefined` for this one. */
  readonly directory?: string;
  readonly plant?: string;
}

export interface Finding {
  /** Until it was seen, or as many as were tried. */
  readonly seeds: number;
  /** What the simulator said; `null` when it saw nothing. */
  readonly said: string | null;
  /** Why it does not count; `null` when it does. */
  readonly objection: string | null;
}

/** The built program as it is, wherever this runs from. */
const SOUND_PROGRAM = join(repositoryRoot(), "dist", "test", "sim", "runner");
/** Deaths of the process show no rule broken. */
const DEATH = /^(its process ended|hangs)/;

/** A changed program may loop for ever. Its process is then replaced, at most this often. */
const DEATHS_MAX = 3;
const HANG_MS = 60_000;

/** A seed may show another violation first, such as a lack of progress. After this many the hunt gives up. */
const OTHERWISE_MAX = 20;

async function objectionOfSound(assignment: Assignment): Promise<string | null> {
  const sound = new Worker(SOUND_PROGRAM);
  const { result } = await sound.run(assignment);
  sound.end();
  return result.violation === null ? null : `the sound program breaks a rule there, too: ${result.violation}`;
}

/** Goes through seeds until it shows, or there are no more to be tried. */
export async function hunt(quarry: Quarry, seedsMax: number): Promise<Finding> {
  const { nodes, conditions, shows, directory, plant } = quarry;
  // Users, consumers and delays would only make the hunt for another bug slower, and move the seed where it shows.
  const profile = { hasUsers: false, workers: 0, hasDelays: false, ...conditions?.profile };
  let worker = new Worker(directory, HANG_MS);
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
        worker = new Worker(directory, HANG_MS);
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
