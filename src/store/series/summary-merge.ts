/**
 * Merges the summaries of consecutive pages in one time bucket. A query of many years then keeps a few
 * thousand statistics in memory, instead of those of every page. This module does no I/O.
 */
import { areAllPlain, changesOf, concatChanges } from "./counter-changes.ts";
import type { CounterOptions } from "./counter-rules.ts";
import type { Shape } from "./points.ts";
import { addTally } from "./readings.ts";
import type { SummarizedPage } from "./summary-query.ts";
import { gapRun, type RunStatistics, SCALE } from "./sums.ts";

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
  const isPlain = (run: SummarizedPage["run"]): boolean => !run || areAllPlain(run, plan);
  const merged: SummarizedPage[] = [];
  // After an irregular change of a counter, the next few readings must be read from disk too. To keep that
  // read small, the size limit for merged pages drops to zero there, and then doubles with each page.
  let readingsMax = READINGS_MAX;
  for (const page of pages) {
    const previous = merged.at(-1);
    if (
      !previous ||
      !hasReadings(previous) ||
      !hasReadings(page) ||
      previous.through !== page.after ||
      previous.toMs > page.fromMs
    ) {
      merged.push(page);
      continue;
    }
    const run = mergedRun(previous, page);
    const count =
      (previous.run?.count ?? 0) + (kind === "reading" ? 0 : (previous.tally.skipped?.count ?? 0));
    const isIrregular = kind === "counter" && !isPlain(run);
    const hasLongGap = kind === "state" && (run?.gapMs ?? 0) > holdMs;
    const fits = isIrregular
      ? !isPlain(previous.run) && !isPlain(page.run) && (run?.count ?? 0) < READINGS_MAX
      : count < readingsMax;
    if (fits && !hasLongGap && page.toMs < endOf(previous.fromMs)) {
      const { after, timestampMs, fromMs } = previous;
      const tally =
        page.tally.skipped || page.tally.units ? addTally({ ...previous.tally }, page.tally) : previous.tally;
      merged[merged.length - 1] = {
        after,
        through: page.through,
        timestampMs,
        fromMs,
        toMs: page.toMs,
        run,
        tally,
        gapBefore: mergedGapBefore(previous, page),
        gapAfter: mergedGapAfter(previous, page),
      };
    } else {
      readingsMax = isIrregular ? 0 : Math.min(READINGS_MAX, readingsMax + count);
      merged.push(page);
    }
  }
  return merged;
}

function hasReadings({ run, gapBefore }: SummarizedPage): boolean {
  return Boolean(run ?? gapBefore);
}

function mergedRun(earlier: SummarizedPage, later: SummarizedPage): SummarizedPage["run"] {
  if (!earlier.run) return later.run;
  if (!later.run) return earlier.run;
  // The last value of the earlier page ends at the next reading, even if that has no value.
  const next = earlier.gapAfter ?? later.gapBefore ?? later.run;
  return concatRuns(earlier.run, later.run, next.first.timeMs);
}

/** Returns the readings without a value that come before the first value of two pages, or all if they have no value. */
function mergedGapBefore(earlier: SummarizedPage, later: SummarizedPage): RunStatistics | undefined {
  return earlier.run ? earlier.gapBefore : concatGaps(earlier.gapBefore, later.gapBefore);
}

/**
 * Returns the readings without a value that come after the last value of two pages. A page without any value keeps all
 * its readings in `gapBefore`.
 */
function mergedGapAfter(earlier: SummarizedPage, later: SummarizedPage): RunStatistics | undefined {
  return earlier.run && !later.run ? concatGaps(earlier.gapAfter, later.gapBefore) : later.gapAfter;
}

function concatGaps(
  earlier: RunStatistics | undefined,
  later: RunStatistics | undefined,
): RunStatistics | undefined {
  return earlier && later ? gapRun(earlier.first, later.last) : (earlier ?? later);
}

/**
 * Returns the statistics of the readings of `earlier` followed by those of `later`. The last value of
 * `earlier` lasts until `endedMs`.
 */
function concatRuns(earlier: RunStatistics, later: RunStatistics, endedMs: number): RunStatistics {
  const gapMs = endedMs - earlier.last.timeMs;
  const between = changesOf([earlier.last.value, later.first.value], [gapMs]);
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
