/**
 * Decides when a chart loads its data again. A node does not cache steps with few messages, so a reload can
 * cost as much as the first load. The functions are pure.
 */
import { parsePeriod } from "../periods.ts";
import type { ChartSpec } from "../pins.ts";
import { lengthMsOf, POINTS_MAX, type Range } from "../ranges.ts";

/** A chart waits this many times as long as its last load took, which limits the load on the node. */
const DELAY_FACTOR = 10;
/** The longest wait between two loads. Even a past period can change, through imports and late readings. */
const DELAY_MS_MAX = 600_000;
/**
 * How often a chart reloads without new messages. Retention removes old messages, and the line for a state
 * such as "on" extends as time passes.
 */
const IDLE_DELAY_MS = 60_000;

export interface LastLoad {
  /** When the chart was loaded, on the node's clock. */
  readonly atMs: number;
  readonly tookMs: number;
  /** The error message, if the load failed. */
  readonly failure: string | null;
  /** The time of the chart's first point, if it has any. */
  readonly firstMs: number | undefined;
}

/** Returns how long a chart waits after a load. `hasChanged` is whether a message has arrived since. */
export function reloadDelayMs(
  { where }: ChartSpec,
  range: Range,
  { atMs, tookMs, failure, firstMs = 0 }: LastLoad,
  hasChanged: boolean,
): number {
  if (failure !== null) return Math.min(IDLE_DELAY_MS, DELAY_FACTOR * tookMs);
  const period = parsePeriod(range);
  if (period !== undefined && period.endMs <= atMs) return DELAY_MS_MAX;
  // A condition can make the node read every message, so such a chart waits until it has moved by a pixel.
  const pixelMs = where ? (range === "all" ? atMs - firstMs : lengthMsOf(range)) / POINTS_MAX : 0;
  return Math.min(DELAY_MS_MAX, Math.max(DELAY_FACTOR * tookMs, pixelMs, hasChanged ? 0 : IDLE_DELAY_MS));
}
