/** Extracts readings (timestamped numbers) from a page of a topic's messages. */
import type { Scheduler, WorkOwner } from "../../../common/scheduler.js";
import { meets } from "../../base/fields/field-value.js";
import { type FieldLookup, FieldScanner, textAt } from "../../base/fields/scanner.js";
import type { FieldCondition, FieldPath } from "../../base/fields/syntax.js";
import type { StoredMessage } from "../../state-machine/effects.js";
import { readMessageProperties, TIME_PROPERTY } from "../../state-machine/message-properties.js";
import type { Dates } from "../../state-machine/stream/calendar.js";
import type { LocalTime } from "./local-time.js";
import { byTime, type SeriesReading } from "./sums.js";

/** The query options that determine which value and time are extracted from a message. */
export interface ReadingSelection {
  readonly path: FieldPath;
  readonly conditions: readonly FieldCondition[];
  /**
   * Where a time series takes each message's timestamp from:
   * - A field path: that field of the payload.
   * - "stored": the time at which the broker stored the message.
   * - `null`: the `jangada-time` user property if the message has it, and otherwise the time of storage.
   */
  readonly time: FieldPath | "stored" | null;
  readonly hasExpired: boolean;
}

export const CAUSES = ["expired", "unselected", "badTimes", "skipped"] as const;
type Cause = (typeof CAUSES)[number];

/**
 * Counts the messages that contributed no value to a time series, by reason, such as expiry or an invalid
 * timestamp. `position` is that of the newest message left out for that reason.
 */
export type Tally = Partial<Record<Cause, { readonly count: number; readonly position: number }>>;

export function addTo(tally: Tally, cause: Cause, count: number, position: number): void {
  const known = tally[cause];
  tally[cause] = { count: count + (known?.count ?? 0), position: Math.max(position, known?.position ?? 0) };
}

export interface SeriesTimeRange {
  readonly sinceMs: number;
  readonly beforeMs: number;
}

export interface ReadingContext {
  readonly local: LocalTime;
  readonly dates: Dates;
  /** The current time on the cluster's replicated clock, used to tell which messages have expired. */
  readonly nowMs: number;
  readonly scheduler: Scheduler;
  readonly owner?: WorkOwner;
}

export interface PageReadings {
  /** The readings within the queried time range, sorted with `byTime`. */
  readonly readings: readonly SeriesReading[];
  readonly tally: Tally;
  /**
   * The latest reading in this page of messages that precedes the queried time range, or `null` if there is
   * none.
   */
  readonly prior: SeriesReading | null;
  /**
   * The latest reading in this page of messages, even if it is outside the queried time range. `fromMs` and
   * `toMs` are the earliest and latest time of any message in the page.
   */
  readonly latest: SeriesReading | null;
  readonly fromMs: number;
  readonly toMs: number;
  /**
   * When the next message in this page expires, on the cluster's replicated clock, or Infinity if none will.
   */
  readonly expiresAtMs: number;
}

/**
 * The number of bytes processed between checks of whether to yield. Reading the scheduler's clock takes as
 * long as processing a small message.
 */
const BYTES_PER_STEP = 2_048;

export function later(one: SeriesReading | null, other: SeriesReading | null): SeriesReading | null {
  return one === null || (other !== null && byTime(other, one) > 0) ? other : one;
}

/**
 * Returns the timestamp text that a message carries in a payload field or in its `jangada-time` property, or
 * `null` if there is none.
 */
export function ownTimeOf(
  { payload, properties }: StoredMessage,
  time: ReadingSelection["time"],
  fields?: FieldLookup,
): string | null {
  if (time === "stored") return null;
  const text = time && (fields === undefined ? textAt(payload, time) : (fields(time)?.text ?? null));
  if (text !== null || properties.length === 0) return text;
  return (
    readMessageProperties(properties).userProperties.find(([name]) => name === TIME_PROPERTY)?.[1] ?? null
  );
}

export async function readingsOf(
  messages: readonly StoredMessage[],
  selection: ReadingSelection,
  { sinceMs, beforeMs }: SeriesTimeRange,
  { local, dates, nowMs, scheduler, owner }: ReadingContext,
): Promise<PageReadings> {
  const readings = [] as SeriesReading[];
  const tally = {} as Tally;
  let prior: SeriesReading | null = null;
  let latest: SeriesReading | null = null;
  let fromMs = Number.POSITIVE_INFINITY;
  let toMs = 0;
  let expiresAtMs = Number.POSITIVE_INFINITY;
  let stepBytes = 0;
  const scanner = scannerOf(selection);
  for (const message of messages) {
    const { position } = message;
    const storedMs = dates.dateOf(message.timestampMs);
    const fields = scanner.scan(message.payload);
    const written = ownTimeOf(message, selection.time, fields);
    const ownMs = written === null ? null : local.read(written, storedMs);
    const timeMs = ownMs ?? storedMs;
    const hasTime = ownMs !== null || (written === null && !Array.isArray(selection.time));
    const expires = selection.hasExpired ? 0 : message.expiresAtMs;
    if (expires > nowMs) expiresAtMs = Math.min(expiresAtMs, expires);
    const value = expires !== 0 && expires <= nowMs ? "expired" : numberOrCause(fields, selection, hasTime);
    const isInRange = timeMs >= sinceMs && timeMs < beforeMs;
    if (typeof value === "number") {
      const reading = { timeMs, position, value };
      if (isInRange) readings.push(reading);
      else if (timeMs < sinceMs) prior = later(prior, reading);
      latest = later(latest, reading);
    } else if (isInRange) addTo(tally, value, 1, position);
    fromMs = Math.min(fromMs, timeMs);
    toMs = Math.max(toMs, timeMs);
    stepBytes += 32 + message.payload.length;
    if (stepBytes < BYTES_PER_STEP) continue;
    stepBytes = 0;
    if (scheduler.isDue()) await scheduler.nextTurn(owner);
  }
  return { readings: readings.sort(byTime), tally, prior, latest, fromMs, toMs, expiresAtMs };
}

function scannerOf({ path, conditions, time }: ReadingSelection): FieldScanner {
  const paths = [path, ...conditions.map((condition) => condition.path)];
  return new FieldScanner(time === null || time === "stored" ? paths : [...paths, time]);
}

function numberOrCause(fields: FieldLookup, selection: ReadingSelection, hasTime: boolean): number | Cause {
  for (const condition of selection.conditions)
    if (meets(fields(condition.path), condition) !== true) return "unselected";
  const value = fields(selection.path)?.number ?? null;
  return value === null ? "skipped" : hasTime ? value : "badTimes";
}
