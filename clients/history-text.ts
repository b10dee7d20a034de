/** Describes how much history a node has and how long its space lasts, for the dashboard and the CLI. */

import { formatBytes, formatNumber, formatSpan } from "../common/format.ts";
import { DAY_MS } from "../common/units.ts";
import type { HistorySize } from "./js/src/wire.ts";

const YEAR_MS = 365 * DAY_MS;
/** A forecast beyond this many years says nothing more than that the space is ample. */
const YEARS_MAX = 100;

function formatLongSpan(ms: number): string {
  if (ms > YEARS_MAX * YEAR_MS) return `over ${YEARS_MAX} years`;
  return ms >= 2 * YEAR_MS ? `${formatNumber(ms / YEAR_MS)} years` : formatSpan(ms);
}

/** Returns a few complete sentences. */
export function historyText(history: HistorySize): string {
  const { storedBytes, usedBytes, limitBytes, shortOfSpace, reachMs } = history;
  const limit = formatBytes(limitBytes) + (shortOfSpace ? ", which is all that the free space allows" : "");
  const reach = reachMs === null ? "" : ` Their oldest message is ${formatLongSpan(reachMs)} old.`;
  return `The history takes ${formatBytes(storedBytes)}. Topics without a rule use ${formatBytes(usedBytes)} of ${limit}.${reach} ${forecastText(history)}`;
}

function forecastText({ bytesPerDay, fullInMs, limitReachMs }: HistorySize): string {
  if (bytesPerDay === null) return "The node has just started, so their rate is not known yet.";
  if (bytesPerDay === 0) return "They are not growing.";
  const rate = `At the present ${formatBytes(bytesPerDay)} a day,`;
  if (fullInMs === null || limitReachMs === null) return `${rate} the age limit keeps them within that.`;
  const lasts = `${rate} the space lasts ${formatLongSpan(fullInMs)}`;
  if (fullInMs > YEARS_MAX * YEAR_MS) return `${lasts}.`;
  return `${lasts}. New messages then replace the oldest, and about ${formatLongSpan(limitReachMs)} of history stay.`;
}
