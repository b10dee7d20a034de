/** Describes which readings (timestamped numbers) a query takes from messages, and which it leaves out. */

import type { Scheduler, WorkOwner } from "../../../common/scheduler.ts";
import type { FieldValue } from "../../base/fields/field-value.ts";
import { type FieldLookup, FieldScanner, textAt } from "../../base/fields/scanner.ts";
import type { FieldCondition, FieldPath } from "../../base/fields/syntax.ts";
import { OPEN_OBJECT } from "../../base/fields/tokens.ts";
import { isNoValue } from "../../base/readings/no-value.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import { timePropertyIn, wholeTimePropertyIn } from "../../state-machine/message-properties.ts";
import type { Dates } from "../../state-machine/stream/calendar.ts";
import type { LocalTime } from "./local-time.ts";
import { latestUnits, type SeenUnit } from "./units.ts";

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
  /** Whether a message that says that there is no value gives a reading too, as states and counters need. See `isGap`. */
  readonly hasGaps?: boolean;
  /** The unit to which readings are converted. Without it, each keeps its number. */
  readonly unit?: string;
}

/** Returns whether a field says that there is no value. An absent field or an empty payload says nothing. */
export function saysNoValue(field: FieldValue | undefined): boolean {
  if (field === undefined || field.number !== null || field.start >= field.end) return false;
  return field.text !== null && isNoValue(field.text);
}

const WHOLE_PAYLOAD: FieldPath = [];
const wholePayloadScanner = new FieldScanner([WHOLE_PAYLOAD]);

/** Returns whether a whole payload says that there is no value, which then holds for each of its fields. */
export function isNoValuePayload(bytes: Uint8Array, start = 0, end = bytes.length): boolean {
  if (bytes[start] === OPEN_OBJECT) return false;
  return saysNoValue(wholePayloadScanner.scan(bytes.subarray(start, end))(WHOLE_PAYLOAD));
}

const CAUSES = [
  "expired",
  "unselected",
  "badTimes",
  "skipped",
  "otherUnits",
  "repeated",
  "guessedTimes",
  "converted",
] as const;
export type Cause = (typeof CAUSES)[number];

/**
 * Counts the messages that contributed no value to a time series, by reason, such as expiry or an invalid
 * timestamp. `position` is that of the newest message left out for that reason.
 *
 * Three entries count messages that did contribute a value. With `repeated`, a selector such as `[n=temp]`
 * matched more values than that one. With `guessedTimes`, its local time occurred twice. With `converted`,
 * it had another unit. `units` are those of the readings, as `latestUnits` returns them.
 */
export type Tally = Partial<Record<Cause, { readonly count: number; readonly position: number }>> & {
  units?: readonly SeenUnit[];
};

export function addTo(tally: Tally, cause: Cause, count: number, position: number): void {
  const known = tally[cause];
  tally[cause] = { count: count + (known?.count ?? 0), position: Math.max(position, known?.position ?? 0) };
}

/** Adds the counts of `other` to `tally`, and returns `tally`. */
export function addTally(tally: Tally, other: Tally): Tally {
  for (const cause of CAUSES) {
    const some = other[cause];
    if (some !== undefined) addTo(tally, cause, some.count, some.position);
  }
  if (other.units !== undefined) tally.units = latestUnits(tally.units, other.units);
  return tally;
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

/** A message whose local time is either `firstMs` or `secondMs`, because the clocks went back. */
export interface RepeatedTime {
  readonly firstMs: number;
  readonly secondMs: number;
  readonly storedMs: number;
  readonly position: number;
  /** The message's reading, or the reason why it has none. */
  readonly value: number | Cause;
  /** Whether the message also gives a reading without a value. */
  readonly isGap: boolean;
}

export interface PageReadings {
  /**
   * The messages whose local time occurs twice because daylight saving time ended, in stored order. They are
   * resolved later. Until then, the page's readings, `fromMs` and `toMs` leave them out.
   */
  readonly ambiguous: readonly RepeatedTime[];
  /** The number of messages in the queried time range that were left out or need a warning, by reason. */
  readonly tally: Tally;
  /** The earliest time of any message in the page, even outside the queried range. `toMs` is the latest. */
  readonly fromMs: number;
  readonly toMs: number;
  /**
   * When the next message in this page expires, on the cluster's replicated clock, or Infinity if none will.
   */
  readonly expiresAtMs: number;
}

/**
 * Returns the timestamp that a message carries, or `null` if there is none. That is `inField`, the text of the
 * selected payload field, or else the `jangada-time` among its encoded properties, from `start` to `end`.
 */
export function writtenTimeOf(
  time: ReadingSelection["time"],
  inField: string | null,
  properties: Uint8Array,
  start: number,
  end: number,
): string | number | null {
  if (time === "stored") return null;
  if (time !== null && inField !== null) return inField;
  if (start === end) return null;
  return wholeTimePropertyIn(properties, start, end) ?? timePropertyIn(properties.subarray(start, end));
}

/** Returns `writtenTimeOf` a stored message, as text. */
export function ownTimeOf(
  { payload, properties }: StoredMessage,
  time: ReadingSelection["time"],
  fields?: FieldLookup,
): string | null {
  const path = time === "stored" ? null : time;
  const inField = path && (fields === undefined ? textAt(payload, path) : (fields(path)?.text ?? null));
  return writtenTimeOf(time, inField, properties, 0, properties.length)?.toString() ?? null;
}
