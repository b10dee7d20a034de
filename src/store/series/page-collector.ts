/**
 * Extracts the readings from pages of a topic's messages. For a long time series this runs as a maintenance
 * task, over millions of messages, so the usual message costs no string and no copy.
 */

import { meets } from "../../base/fields/field-value.ts";
import { type FieldCondition, type FieldPath, isSamePath } from "../../base/fields/syntax.ts";
import { fromUnixTime } from "../../base/readings/device-time.ts";
import { convertUnit } from "../../base/readings/measures.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import { type FieldValues, LayoutScanner } from "./layout-scanner.ts";
import { MessageView } from "./message-view.ts";
import {
  type Cause,
  isNoValuePayload,
  type ReadingContext,
  type RepeatedTime,
  saysNoValue,
  writtenTimeOf,
} from "./readings.ts";
import { numbersOf, type ReadingQuery, readingsIn, type ScannedPage } from "./scan.ts";
import { byTime } from "./sums.ts";
import { latestUnits, type SeenUnit, unitOfField } from "./units.ts";

/**
 * The number of bytes processed between checks of whether to yield. Reading the scheduler's clock takes as
 * long as processing a small message.
 */
const BYTES_PER_STEP = 2_048;

/** Extracts the readings of consecutive messages of a topic. Returns `null` if there are no messages. */
export async function scanPage(
  messages: readonly StoredMessage[],
  query: ReadingQuery,
  context: ReadingContext,
): Promise<ScannedPage | null> {
  const { scheduler, owner } = context;
  const collector = new PageCollector(query, context);
  const view = new MessageView();
  let stepBytes = 0;
  for (const message of messages) {
    collector.add(view.of(message));
    stepBytes += 32 + message.payload.length;
    if (stepBytes < BYTES_PER_STEP) continue;
    stepBytes = 0;
    if (scheduler.isDue()) await scheduler.nextTurn(owner);
  }
  return messages.length === 0 ? null : collector.takePage();
}

/** A `ScannedPage` that is being filled. */
class OpenPage {
  after = 0;
  through = 0;
  messages = 0;
  timestampMs = 0;
  fromMs = Number.POSITIVE_INFINITY;
  toMs = 0;
  expiresAtMs = Number.POSITIVE_INFINITY;
  readonly tally: Partial<Record<Cause, { count: number; position: number }>> & {
    units?: readonly SeenUnit[];
  } = {};
  readonly ambiguous: RepeatedTime[] = [];
}

/** Collects the readings of messages page by page, and counts the messages that have none. */
export class PageCollector {
  readonly #query: ReadingQuery;
  readonly #context: ReadingContext;
  /** Finds the field of the value, then those of the conditions, and then that of the time. */
  readonly #scanner: LayoutScanner;
  #page = new OpenPage();
  /** The `numbers` of the open page, in stored order. The first `#length` are in use. */
  #numbers = new Float64Array(3 * 64);
  #length = 0;
  #isSorted = true;
  /** Whether a selector in the field's path has matched several elements of the current message. */
  #hasSeveral = false;

  constructor(query: ReadingQuery, context: ReadingContext) {
    const { path, conditions, time } = query.selection;
    const paths = [path, ...conditions.map((condition) => condition.path)];
    const hasSelector = path.some((step) => typeof step !== "string");
    const onRepeat = (repeated: readonly FieldPath[]): void => {
      this.#hasSeveral ||= hasSelector && repeated.includes(path);
    };
    this.#query = query;
    this.#context = context;
    this.#scanner = new LayoutScanner(
      time === null || time === "stored" ? paths : [...paths, time],
      onRepeat,
    );
  }

  /** The number of messages in the open page. */
  get messages(): number {
    return this.#page.messages;
  }

  add(message: MessageView): void {
    const { selection } = this.#query;
    const { local, dates, nowMs } = this.#context;
    const { position, timestampMs } = message;
    const page = this.#page;
    if (page.messages++ === 0) {
      page.after = position - 1;
      page.timestampMs = timestampMs;
    }
    page.through = position;
    const storedMs = dates.dateOf(timestampMs);
    this.#hasSeveral = false;
    const fields = this.#scanner.scan(message.payloadBytes, message.payloadStart, message.payloadEnd);
    const inField = fields[1 + selection.conditions.length]?.text ?? null;
    const written = writtenTimeOf(
      selection.time,
      inField,
      message.propertiesBytes,
      message.propertiesStart,
      message.propertiesEnd,
    );
    const ownMs = this.#timeOf(written, storedMs);
    const hasTime = ownMs !== null || (written === null && !Array.isArray(selection.time));
    const expires = selection.hasExpired ? 0 : message.expiresAtMs;
    if (expires > nowMs) page.expiresAtMs = Math.min(page.expiresAtMs, expires);
    const isExpired = expires !== 0 && expires <= nowMs;
    const read = isExpired ? "expired" : numberOrCause(fields, selection.conditions, hasTime);
    const unit = typeof read === "number" ? unitOfField(fields[0]) : "";
    const value = unit === "" ? read : this.#inSeriesUnit(Number(read), unit, ownMs ?? storedMs, position);
    if (this.#hasSeveral && typeof value === "number") this.#count(ownMs ?? storedMs, position, "repeated");
    const times = typeof written === "string" && ownMs !== null ? local.occurrencesOf(written, ownMs) : null;
    // A bare word cannot have the field with the device's time, so its time of storage serves instead.
    const isGap =
      typeof value !== "number" &&
      !isExpired &&
      selection.hasGaps === true &&
      ((hasTime && (value === "otherUnits" || this.#isGap(fields))) ||
        ((hasTime || written === null) &&
          isNoValuePayload(message.payloadBytes, message.payloadStart, message.payloadEnd)));
    if (times === null) this.#place(ownMs ?? storedMs, position, value);
    else page.ambiguous.push({ ...times, storedMs, position, value, isGap });
    if (times === null && isGap) this.#append(ownMs ?? storedMs, position, Number.NaN);
  }

  /** Returns the open page, and starts the next. */
  takePage(): ScannedPage {
    const stored = this.#numbers.slice(0, this.#length);
    const numbers = this.#isSorted ? stored : numbersOf(readingsIn({ numbers: stored }).sort(byTime));
    const page = { ...this.#page, numbers };
    this.#page = new OpenPage();
    this.#length = 0;
    this.#isSorted = true;
    return page;
  }

  /** Notes a reading's unit, and returns its value in the unit of the time series. */
  #inSeriesUnit(value: number, unit: string, timeMs: number, position: number): number | Cause {
    const { selection, sinceMs, beforeMs } = this.#query;
    const { tally } = this.#page;
    tally.units = latestUnits(tally.units, [
      { unit, timeMs: timeMs >= sinceMs && timeMs < beforeMs ? timeMs : -1 },
    ]);
    if (selection.unit === undefined || selection.unit === unit) return value;
    const converted = convertUnit(value, unit, selection.unit);
    if (converted !== null) this.#count(timeMs, position, "converted");
    return converted ?? "otherUnits";
  }

  /**
   * Returns whether a message's field says that there is no value. A condition on the value itself, such as `power < 5000`,
   * cannot be decided for such a message, and so does not exclude it.
   */
  #isGap(fields: FieldValues): boolean {
    const { path, conditions } = this.#query.selection;
    if (!saysNoValue(fields[0])) return false;
    return conditions.every(
      (condition, nth) => meets(fields[1 + nth], condition) ?? isSamePath(condition.path, path),
    );
  }

  #timeOf(written: string | number | null, storedMs: number): number | null {
    if (written === null) return null;
    return typeof written === "number" ? fromUnixTime(written) : this.#context.local.read(written, storedMs);
  }

  #place(timeMs: number, position: number, value: number | Cause): void {
    const page = this.#page;
    this.#isSorted &&= timeMs >= page.toMs;
    page.fromMs = Math.min(page.fromMs, timeMs);
    page.toMs = Math.max(page.toMs, timeMs);
    if (typeof value === "number") this.#append(timeMs, position, value);
    else this.#count(timeMs, position, value);
  }

  #append(timeMs: number, position: number, value: number): void {
    if (this.#length === this.#numbers.length) {
      const larger = new Float64Array(2 * this.#length);
      larger.set(this.#numbers);
      this.#numbers = larger;
    }
    this.#numbers[this.#length++] = timeMs;
    this.#numbers[this.#length++] = position;
    this.#numbers[this.#length++] = value;
  }

  #count(timeMs: number, position: number, cause: Cause): void {
    if (timeMs < this.#query.sinceMs || timeMs >= this.#query.beforeMs) return;
    const { tally } = this.#page;
    const known = tally[cause] ?? { count: 0, position };
    known.count += 1;
    known.position = position;
    tally[cause] = known;
  }
}

function numberOrCause(
  fields: FieldValues,
  conditions: readonly FieldCondition[],
  hasTime: boolean,
): number | Cause {
  for (let nth = 0; nth < conditions.length; nth += 1)
    if (meets(fields[1 + nth], conditions[nth] as FieldCondition) !== true) return "unselected";
  const value = fields[0]?.number ?? null;
  return value === null ? "skipped" : hasTime ? value : "badTimes";
}
