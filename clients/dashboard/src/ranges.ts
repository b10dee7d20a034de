/** The spans of time that a chart offers, and the step for a span. Pure. */

const [SECOND, MINUTE, HOUR, DAY] = [1_000, 60_000, 3_600_000, 86_400_000];

/** By their names in the address. */
export const RANGES = {
  "1h": { title: "1 hour", ms: HOUR },
  "24h": { title: "24 hours", ms: DAY },
  "7d": { title: "7 days", ms: 7 * DAY },
  "30d": { title: "30 days", ms: 30 * DAY },
  all: { title: "All", ms: Number.POSITIVE_INFINITY },
} as const;
export type Range = keyof typeof RANGES;
export const isRange = (name: string): name is Range => Object.hasOwn(RANGES, name);

/** The node reads every message of a range, so a long history waits until the user asks for it. */
export function openingRange(messages: number): Range {
  if (messages <= 100_000) return "all";
  return messages <= 3_000_000 ? "24h" : "1h";
}

/** About one for each pixel. */
export const POINTS_MAX = 720;
const STEPS = [
  ...[1, 10, 100],
  ...[1, 5, 15].map((count) => count * SECOND),
  ...[1, 2, 5, 15, 30].map((count) => count * MINUTE),
  ...[1, 3, 6, 12].map((count) => count * HOUR),
];

export function stepFor(spanMs: number): number {
  const leastMs = spanMs / POINTS_MAX;
  return STEPS.find((step) => step >= leastMs) ?? Math.ceil(leastMs / DAY) * DAY;
}
