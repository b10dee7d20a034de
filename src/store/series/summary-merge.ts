/**
 * Merges the summaries of consecutive pages in one time bucket. A query of many years then keeps a few
 * thousand statistics in memory, instead of those of every page. This module does no I/O.
 */
import { areAllPlain, changesOf, concatChanges } from "./counter-changes.js";
import type { CounterOptions } from "./counter-rules.js";
import type { Shape } from "./points.js";
import { addTally } from "./readings.js";
import type { SummarizedPage } from "./summary-query.js";
import { type RunStatistics, SCALE } from "./sums.js";

/**
 * The number of readings at which merging page summaries stops. It is limited because all messages of a
 * merged page must be read if an out-of-order reading falls within its time span.
 */
const READINGS_MAX = 2_000;

/**
 * Merges neighbours among `pages`, which are in position order. `endOf` returns the time before which a
 * merged page must end, given the time at which it starts.
 */
export function mergePages(
  pages: readonly SummarizedPage[],
  plan: Pick<Shape, "kind" | "holdMs"> & CounterOptions,
  endOf: (fromMs: number) => number,
): SummarizedPage[] {
  const { kind, holdMs } = plan;
  const merged: SummarizedPage[] = [];
  // After an irregular change of a counter, the next few readings must be read from disk too. To keep that
  // read small, the size limit for merged pages drops to zero there, and then doubles with each page.
  let readingsMax = READINGS_MAX;
  for (const page of pages) {
    const previous = merged.at(-1);
    if (!previous?.run || !page.run || previous.through !== page.after || previous.toMs > page.fromMs) {
      merged.push(page);
      continue;
    }
    const run = concatRuns(previous.run, page.run);
    const isIrregular = kind === "counter" && !areAllPlain(run, plan);
    const hasLongGap = kind === "state" && run.gapMs > holdMs;
    const fits = isIrregular
      ? !areAllPlain(previous.run, plan) && !areAllPlain(page.run, plan) && run.count < READINGS_MAX
      : previous.run.count < readingsMax;
    if (fits && !hasLongGap && page.toMs < endOf(previous.fromMs)) {
      const { after, timestampMs, fromMs } = previous;
      const tally = page.tally.skipped ? addTally({ ...previous.tally }, page.tally) : previous.tally;
      merged[merged.length - 1] = {
        after,
        through: page.through,
        timestampMs,
        fromMs,
        toMs: page.toMs,
        run,
        tally,
      };
    } else {
      readingsMax = isIrregular ? 0 : Math.min(READINGS_MAX, readingsMax + previous.run.count);
      merged.push(page);
    }
  }
  return merged;
}

/** Returns the statistics of the readings of `earlier` followed by those of `later`. */
function concatRuns(earlier: RunStatistics, later: RunStatistics): RunStatistics {
  const gapMs = later.first.timeMs - earlier.last.timeMs;
  const between = changesOf([earlier.last.value, later.first.value]);
  return {
    count: earlier.count + later.count,
    min: Math.min(earlier.min, later.min),
    max: Math.max(earlier.max, later.max),
    first: earlier.first,
    last: later.last,
    sum: earlier.sum + later.sum,
    area: earlier.area + earlier.last.value * SCALE * gapMs + later.area,
    heldMs: earlier.heldMs + gapMs + later.heldMs,
    gapMs: Math.max(earlier.gapMs, gapMs, later.gapMs),
    ...concatChanges(concatChanges(earlier, between), later),
  };
}
