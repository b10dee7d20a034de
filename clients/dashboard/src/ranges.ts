/** The spans of time that a chart offers, the step for a span, and the axis that charts share. Pure. */

const SECOND = 1_000;
const MINUTE = 60_000;
const HOUR = 3_600_000;
const DAY = 86_400_000;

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

/** Nothing tells how many messages the topics of a filter have. */
export const LINES_OPENING: Range = "24h";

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

const BARS_MAX = 62;
const BAR_STEPS = {
  "1s": SECOND,
  "10s": 10 * SECOND,
  "1m": MINUTE,
  "15m": 15 * MINUTE,
  "1h": HOUR,
  "1d": DAY,
  "7d": 7 * DAY,
};

/** The steps that people bill by. */
export function barStepFor(spanMs: number): readonly [step: string, ms: number] {
  return Object.entries(BAR_STEPS).find(([, ms]) => spanMs / ms <= BARS_MAX) ?? ["1mo", 31 * DAY];
}

export interface Span {
  readonly sinceMs: number;
  readonly endMs: number;
}

/** What one chart knows. */
export interface Reach {
  /** The longest range that it opens on by itself. */
  readonly opening: Range;
  readonly nowMs: number;
  /** Of its first point. */
  readonly firstMs: number | undefined;
}

const SPAN_MS_MIN = 10 * SECOND;

export const shorter = (one: Range, other: Range): Range => (RANGES[other].ms < RANGES[one].ms ? other : one);

/** The end moves by about a pixel at a time, because each move draws all charts again. */
export function axisOf(chosen: Range | undefined, all: readonly Reach[]): Span & { readonly range: Range } {
  const range = chosen ?? all.map(({ opening }) => opening).reduce(shorter, "all");
  // The node tells its time to the second.
  const nowMs = Math.max(0, ...all.map((reach) => reach.nowMs)) + SECOND;
  const firstMs = Math.min(nowMs - SPAN_MS_MIN, ...all.flatMap((reach) => reach.firstMs ?? []));
  const unitMs = Math.max(SECOND, stepFor(range === "all" ? nowMs - firstMs : RANGES[range].ms));
  const endMs = Math.ceil(nowMs / unitMs) * unitMs;
  return { range, sinceMs: range === "all" ? firstMs : endMs - RANGES[range].ms, endMs };
}
