/**
 * Computes time series whose steps include their end instead of their start, as meter readings need: the
 * reading at midnight tells what was used the day before. Times are whole milliseconds, so such steps are
 * ordinary ones that begin a millisecond late.
 */

import type { CachingContext } from "./cache.js";
import { type AggregatedLine, type LinePlan, LineReader } from "./line.js";
import type { LineSource } from "./source.js";

export async function readClosedAtEnd(
  sources: readonly LineSource[],
  plan: LinePlan,
  around: CachingContext,
): Promise<AggregatedLine> {
  const delayed = {
    ...plan,
    sinceMs: plan.sinceMs + 1,
    beforeMs: plan.beforeMs + 1,
    delayMs: 1,
  };
  const line = await new LineReader(sources, delayed, around).read();
  return { ...line, points: line.points.map((point) => ({ ...point, time: point.time - 1 })) };
}
