/** The readings of a page of a topic's messages, in a form that is cheap to copy between threads. */
import type { CalendarView } from "../../state-machine/stream/calendar.ts";
import type { PageReadings, ReadingSelection, SeriesTimeRange } from "./readings.ts";
import type { SeriesReading } from "./sums.ts";

/** The stream positions above `after` and up to `through`. */
export interface PositionRange {
  readonly after: number;
  readonly through: number;
}

export function overlap(one: PositionRange, other: PositionRange): boolean {
  return one.after < other.through && one.through > other.after;
}

/** The readings of consecutive messages of a topic. */
export interface ScannedPage extends PositionRange, PageReadings {
  readonly messages: number;
  /** When the first message was stored, on the cluster's replicated clock. */
  readonly timestampMs: number;
  /** The time, position and value of each reading, in time order, also outside the queried period. */
  readonly numbers: Float64Array;
}

export interface ScanResult {
  readonly pages: readonly ScannedPage[];
  /** The position up to which the requested messages have been read. */
  readonly next: number;
}

export interface ReadingQuery extends SeriesTimeRange {
  readonly selection: ReadingSelection;
}

export interface ScanPlan extends ReadingQuery {
  readonly zone: string | undefined;
  readonly dates: CalendarView["placed"];
  /** The current time on the cluster's replicated clock, used to tell which messages have expired. */
  readonly nowMs: number;
}

/** Encodes readings as the `numbers` of a scanned page. */
export function numbersOf(readings: readonly SeriesReading[]): Float64Array {
  const numbers = new Float64Array(3 * readings.length);
  let at = 0;
  for (const { timeMs, position, value } of readings) {
    numbers[at++] = timeMs;
    numbers[at++] = position;
    numbers[at++] = value;
  }
  return numbers;
}

/** Returns the readings of a scanned page, in time order. */
export function readingsIn({ numbers }: Pick<ScannedPage, "numbers">): SeriesReading[] {
  const readings: SeriesReading[] = [];
  for (let at = 0; at < numbers.length; at += 3)
    readings.push({ timeMs: numbers[at] ?? 0, position: numbers[at + 1] ?? 0, value: numbers[at + 2] ?? 0 });
  return readings;
}
