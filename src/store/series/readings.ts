/** Extracts readings (timestamped numbers) from a page of a topic's messages. */
import type { Scheduler, WorkOwner } from "../../../common/scheduler.js";
import { meets } from "../../base/fields/field-value.js";
import { type FieldLookup, FieldScanner, textAt } from "../../base/fields/scanner.js";
import type { FieldCondition, FieldPath } from "../../base/fields/syntax.js";
import type { StoredMessage } from "../../state-machine/message.js";
import { timePropertyIn } from "../../state-machine/message-properties.js";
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

const CAUSES = ["expired", "unselected", "badTimes", "skipped", "repeated", "guessedTimes"] as const;
type Cause = (typeof CAUSES)[number];

/**
 * Counts the messages that contributed no value to a time series, by reason, such as expiry or an invalid
 * timestamp. `position` is that of the newest message left out for that reason.
 *
 * Two entries count messages that did contribute a value. With `repeated`, a selector such as `[n=temp]`
 * matched more values than that one. With `guessedTimes`, its local time occurred twice.
 */
export type Tally = Partial<Record<Cause, { readonly count: number; readonly position: number }>>;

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
}

export interface PageReadings {
  /** The readings, also outside the queried time range, sorted with `byTime`. */
  readonly readings: readonly SeriesReading[];
  /**
   * The messages whose local time occurs twice because daylight saving time ended, in stored order. They are
   * resolved later, so `readings` and `toMs` leave them out.
   */
  readonly ambiguous: readonly RepeatedTime[];
  /** The number of messages in the queried time range that were left out or need a warning, by reason. */
  readonly tally: Tally;
  /** The latest time of any message in the page, even outside the queried range. */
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
  return text ?? timePropertyIn(properties);
}

/** Collects the readings of a page of messages, and counts the messages that have none. */
class Collector {
  readonly readings: SeriesReading[] = [];
  readonly tally: Tally = {};
  readonly ambiguous: RepeatedTime[] = [];
  toMs = 0;
  expiresAtMs = Number.POSITIVE_INFINITY;
  readonly #selection: ReadingSelection;
  readonly #range: SeriesTimeRange;
  readonly #context: ReadingContext;
  readonly #scanner: FieldScanner;
  #isSorted = true;
  /** Whether a selector in the field's path has matched several elements of the current message. */
  #hasSeveral = false;

  constructor(selection: ReadingSelection, range: SeriesTimeRange, context: ReadingContext) {
    this.#selection = selection;
    this.#range = range;
    this.#context = context;
    this.#scanner = scannerOf(selection);
  }

  add(message: StoredMessage): void {
    const selection = this.#selection;
    const { local, dates, nowMs } = this.#context;
    const { position } = message;
    const storedMs = dates.dateOf(message.timestampMs);
    this.#hasSeveral = false;
    const fields = this.#scanner.scan(message.payload, this.#onRepeat);
    const written = ownTimeOf(message, selection.time, fields);
    const ownMs = written === null ? null : local.read(written, storedMs);
    const hasTime = ownMs !== null || (written === null && !Array.isArray(selection.time));
    const expires = selection.hasExpired ? 0 : message.expiresAtMs;
    if (expires > nowMs) this.expiresAtMs = Math.min(this.expiresAtMs, expires);
    const value = expires !== 0 && expires <= nowMs ? "expired" : numberOrCause(fields, selection, hasTime);
    if (this.#hasSeveral && typeof value === "number") this.#count(ownMs ?? storedMs, position, "repeated");
    const times = written === null || ownMs === null ? null : local.occurrencesOf(written, ownMs);
    if (times === null) this.#place(ownMs ?? storedMs, position, value);
    else this.ambiguous.push({ ...times, storedMs, position, value });
  }

  finish(): PageReadings {
    const { readings, ambiguous, tally, toMs, expiresAtMs } = this;
    if (!this.#isSorted) readings.sort(byTime);
    return { readings, ambiguous, tally, toMs, expiresAtMs };
  }

  readonly #onRepeat = (paths: readonly FieldPath[]): void => {
    const { path } = this.#selection;
    this.#hasSeveral ||= paths.includes(path) && path.some((step) => typeof step !== "string");
  };

  #place(timeMs: number, position: number, value: number | Cause): void {
    this.#isSorted &&= timeMs > this.toMs;
    this.toMs = Math.max(this.toMs, timeMs);
    if (typeof value !== "number") this.#count(timeMs, position, value);
    else this.readings.push({ timeMs, position, value });
  }

  #count(timeMs: number, position: number, cause: Cause): void {
    if (timeMs >= this.#range.sinceMs && timeMs < this.#range.beforeMs) addTo(this.tally, cause, 1, position);
  }
}

export async function readingsOf(
  messages: readonly StoredMessage[],
  selection: ReadingSelection,
  range: SeriesTimeRange,
  context: ReadingContext,
): Promise<PageReadings> {
  const { scheduler, owner } = context;
  const collector = new Collector(selection, range, context);
  let stepBytes = 0;
  for (const message of messages) {
    collector.add(message);
    stepBytes += 32 + message.payload.length;
    if (stepBytes < BYTES_PER_STEP) continue;
    stepBytes = 0;
    if (scheduler.isDue()) await scheduler.nextTurn(owner);
  }
  return collector.finish();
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
