/** Runs a node many times, makes a later disk call fail in each run, and counts the outcomes. */

import { closedTwice, type Failure } from "./failing-calls.ts";
import { type RunOutcome, scriptedRun } from "./scripted-run.ts";

export const FAILURES: readonly Failure[] = ["EIO", "ENOSPC", "EMFILE", "short"];

export interface SweepOptions {
  readonly failure: Failure;
  /** The number of the first call to fail. `step` is the distance to the next. */
  readonly first: number;
  readonly step: number;
  /** The number of concurrent runs. A run spends most of its time waiting. */
  readonly width: number;
}

/** The results for one kind of failure. */
export interface SweepReport {
  readonly runs: number;
  /** Runs in which the call was made and failed. */
  readonly hits: number;
  readonly wentOn: number;
  readonly stoppedItself: number;
  readonly didNotStart: number;
  readonly acknowledged: number;
  readonly violations: readonly string[];
}

/** The sweep ends after this many runs in a row have finished before the call that was meant to fail. */
const BEYOND_THE_END = 8;

/** Makes a later call fail in each run, and stops once the runs finish without reaching the chosen call. */
export async function sweep({ failure, first, step, width }: SweepOptions): Promise<SweepReport> {
  const outcomes: [number, RunOutcome][] = [];
  let at = first - step;
  let misses = 0;
  const work = async (): Promise<void> => {
    while (misses * step < BEYOND_THE_END) {
      at += step;
      const mine = at;
      const outcome = await scriptedRun(mine, failure);
      outcomes.push([mine, outcome]);
      misses = outcome.calls < mine ? misses + 1 : 0;
    }
  };
  await Promise.all(Array.from({ length: width }, work));
  const hits = outcomes.filter(([, { failed }]) => failed !== "");
  const ending = (end: RunOutcome["end"]): number => hits.filter(([, outcome]) => outcome.end === end).length;
  return {
    runs: outcomes.length,
    hits: hits.length,
    wentOn: ending("went on"),
    stoppedItself: ending("stopped itself"),
    didNotStart: ending("did not start"),
    acknowledged: outcomes.reduce((sum, [, { acknowledged }]) => sum + acknowledged, 0),
    violations: [
      ...closedTwice.splice(0).map((where) => `a file is closed twice: ${where}`),
      ...outcomes.flatMap(([nth, { failed, violations }]) =>
        violations.map((violation) => `${failure} at call ${nth} (${failed}): ${violation}`),
      ),
    ],
  };
}
