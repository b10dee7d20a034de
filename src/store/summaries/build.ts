/** The maintenance task that cuts a topic's messages into pages, and computes the statistics of each. */

import { type FieldLookup, FieldScanner } from "../../base/fields/scanner.ts";
import { type FieldPath, parseFieldPath } from "../../base/fields/syntax.ts";
import { parseDeviceTime } from "../../base/readings/device-time.ts";
import { flattenJsonFields, parseNumericValue } from "../../base/readings/fields.ts";
import { isNoValue } from "../../base/readings/no-value.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import { type BlockList, listedMessages } from "../messages/reading/series-scan.ts";
import type { StorePorts } from "../messages/segments/segment-catalog.ts";
import { jsonOf } from "../series/notices.ts";
import { isNoValuePayload, ownTimeOf, saysNoValue } from "../series/readings.ts";
import {
  type FieldSummary,
  joinSpans,
  type PageFacts,
  type PageTimes,
  PartWriter,
  type SummaryName,
  type TimeSource,
  type TimeSpan,
  tableName,
} from "../series/summary-format.ts";
import { byTime, runsOf, type SeriesReading } from "../series/sums.ts";
import { unitOfField } from "../series/units.ts";
import { pageLength } from "./page-length.ts";

export interface SummaryJob {
  /** The messages to summarize, which form one range of positions. */
  readonly list: BlockList;
  /**
   * The usual minimum number of messages that are summarized together as a page. A page may have up to three
   * times as many, so that it can end at a boundary such as a full hour.
   */
  readonly pageMessages: number;
  /** Whether the messages after the last full page are left for a later task. */
  readonly leavesRest: boolean;
  /** Whether the messages are imported readings, which are only ever charted by their `jangada-time`. */
  readonly isImported: boolean;
}

export interface BuiltPart extends SummaryName {
  readonly bytes: Uint8Array;
}

/** The payload fields to summarize, and the field that holds the device's timestamp, if there is one. */
interface Layout {
  readonly fields: readonly FieldPath[];
  readonly time: FieldPath | undefined;
}

/** A timestamp of a message. `ms` is NaN if it is unreadable. */
interface Stamp {
  readonly ms: number;
  readonly isLocal: boolean;
}

/**
 * The timestamps of the messages that are not summarized yet, read from one source such as `jangada-time`.
 * It also names the tables of the summary file in which the results for that source are stored.
 */
interface TimeColumn {
  readonly source: TimeSource;
  readonly timesTable: string;
  readonly fieldTables: readonly string[];
  readonly stamps: (Stamp | null)[];
}

/**
 * One field, with its number in each message that awaits a page. NaN means that the message says that there is
 * no value, and `null` that it has no number for another reason.
 */
interface FieldColumn {
  readonly path: FieldPath;
  readonly values: (number | null)[];
  /** The unit of each number, or `null` for a message without one. */
  readonly units: (string | null)[];
}

const FIELDS_MAX = 64;
const FIELD_NAME_LENGTH_MAX = 128;
/** The number of messages in which field names are looked for. Other fields get no summary. */
export const SAMPLED_MESSAGES = 16;
/** Matches the usual names of a timestamp field. The value alone cannot tell a time from a large counter. */
const TIME_NAME = /(?:(?<!up_?|run_?)time|stamp|date|seen|epoch|(?:^|[._])(?:t|ts|tst|at))(?:_?ms)?$/i;

/** Parses a device's timestamp. A local time is read as UTC, because only a query knows the time zone. */
function stampOf(text: string): Stamp {
  let isLocal = false;
  const ms = parseDeviceTime(text, (localMs) => {
    isLocal = true;
    return localMs;
  });
  return { ms: ms ?? Number.NaN, isLocal };
}

/** Finds the numeric fields and the timestamp field in a sample of `messages`. */
export function layoutOf(messages: readonly StoredMessage[]): Layout {
  const names = new Set<string>();
  // A sensor may have no value in all of the sampled messages, as an inverter has none at night.
  const withoutValue = new Set<string>();
  let isPlain = false;
  let time: string | undefined;
  // Sample consecutive messages from both ends. Taking every nth message could miss a field if the device
  // alternates between kinds of payload.
  const half = SAMPLED_MESSAGES / 2;
  // A bare word such as `unavailable` shows no fields, so it is sampled only if there is nothing else.
  const telling = messages.filter(({ payload }) => !isNoValuePayload(payload));
  const sampled = telling.length > 0 ? telling : messages;
  for (const { payload } of new Set([...sampled.slice(0, half), ...sampled.slice(-half)])) {
    const text = jsonOf(payload);
    const fields = flattenJsonFields(text);
    isPlain ||= fields === null && (parseNumericValue(text) !== null || isPlaceholder(text));
    for (const [name, value] of fields ?? []) {
      if (name.length > FIELD_NAME_LENGTH_MAX) continue;
      if (TIME_NAME.test(name) && stampOf(value.replaceAll('"', "")).ms >= 0) time ??= name;
      else if (names.size < FIELDS_MAX && parseNumericValue(value) !== null) names.add(name);
      else if (withoutValue.size < FIELDS_MAX && isPlaceholder(value)) withoutValue.add(name);
    }
  }
  const fields = [...new Set([...names, ...withoutValue])].slice(0, FIELDS_MAX).flatMap(pathsOf);
  return { fields: isPlain ? [[], ...fields] : fields, time: time === undefined ? time : pathsOf(time)[0] };
}

function isPlaceholder(json: string): boolean {
  const text = json.replaceAll('"', "");
  return text !== "" && isNoValue(text);
}

/** Returns the path of a field as a list of one, or an empty list if no query could name the field. */
function pathsOf(name: string): FieldPath[] {
  try {
    return [parseFieldPath(name, Error)];
  } catch {
    return [];
  }
}

/** Summarizes the listed messages as one part of a summary file. Returns `null` if there are none. */
export async function buildSummary(ports: StorePorts, job: SummaryJob): Promise<BuiltPart | null> {
  const { list, pageMessages } = job;
  const after = list.ranges[0]?.after ?? 0;
  let builder: PartBuilder | undefined;
  for await (const messages of listedMessages(ports, list)) {
    builder ??= new PartBuilder(layoutOf(messages), after, job.isImported);
    for (let at = 0; at < messages.length;) {
      const batch = messages.slice(at, at + 3 * pageMessages + 1 - builder.times.length);
      at += batch.length;
      builder.addMessages(batch);
      if (builder.times.length > 3 * pageMessages) builder.addPage(pageLength(builder.times, pageMessages));
      if (ports.scheduler.isDue()) await ports.scheduler.nextTurn();
    }
  }
  if (builder === undefined) return null;
  if (!job.leavesRest || builder.through === after) builder.addPage(builder.times.length);
  const { topicId } = list;
  const { through, ownTimes, writer } = builder;
  return { topicId, after, through, ownTimes, bytes: writer.finish(topicId, { after, through }) };
}

class PartBuilder {
  readonly writer = new PartWriter();
  through: number;
  ownTimes: TimeSpan | null = { fromMs: Number.POSITIVE_INFINITY, toMs: 0 };
  /** The time of each message that awaits a page, from which the page boundaries are chosen. */
  readonly times: number[] = [];
  readonly #messages: StoredMessage[] = [];
  /** Whether each message's whole payload says that there is no value. */
  readonly #areNoValue: boolean[] = [];
  readonly #fields: readonly FieldColumn[];
  /**
   * The kinds of timestamp for which statistics are computed: `jangada-time`, a payload field, or the time of
   * storage. The first that a message has is used to choose the page boundaries.
   */
  readonly #sources: readonly TimeColumn[];
  readonly #scanner: FieldScanner;

  constructor({ fields, time }: Layout, after: number, isImported: boolean) {
    const timeFields = time === undefined ? [] : [time];
    this.through = after;
    this.#fields = fields.map((path) => ({ path, values: [], units: [] }));
    const sources: TimeSource[] = isImported ? [null] : [null, ...timeFields, "stored"];
    this.#sources = sources.map((source) => ({
      source,
      timesTable: tableName(source),
      fieldTables: fields.map((path) => tableName(source, path)),
      stamps: [],
    }));
    this.#scanner = new FieldScanner([...fields, ...timeFields]);
  }

  addMessages(messages: readonly StoredMessage[]): void {
    for (const message of messages) this.#addMessage(message);
  }

  #addMessage(message: StoredMessage): void {
    const fields = this.#scanner.scan(message.payload);
    let timeMs = -1;
    for (const { source, stamps } of this.#sources) {
      const stamp = stampIn(message, source, fields);
      stamps.push(stamp);
      if (timeMs < 0 && stamp !== null && stamp.ms >= 0) timeMs = stamp.ms;
    }
    const hasNoValue = isNoValuePayload(message.payload);
    for (const { path, values, units } of this.#fields) {
      const field = fields(path);
      const number = field?.number ?? null;
      values.push(number ?? (hasNoValue || saysNoValue(field) ? Number.NaN : null));
      units.push(number === null ? null : unitOfField(field));
    }
    this.#areNoValue.push(hasNoValue);
    this.times.push(Math.max(0, timeMs));
    this.#messages.push(message);
  }

  /** Removes the oldest `length` buffered messages, and stores their statistics as one group (a page). */
  addPage(length: number): void {
    this.times.splice(0, length);
    const messages = this.#messages.splice(0, length);
    const byField = this.#fields.map(({ values }) => values.splice(0, length));
    const units = this.#fields.map((field) => commonUnitOf(field.units.splice(0, length)));
    const bySource = this.#sources.map(({ stamps }) => stamps.splice(0, length));
    const expiries = messages.filter((it) => it.expiresAtMs !== 0).map((it) => it.expiresAtMs);
    const page: PageFacts = {
      after: this.through,
      through: messages.at(-1)?.position ?? this.through,
      messages: length,
      timestampMs: messages[0]?.timestampMs ?? 0,
      expiresAtMs: expiries.length === 0 ? 0 : Math.min(...expiries),
      hasOwnTime: bySource[0]?.some((stamp) => stamp !== null) ?? false,
      hasNoValuePayload: this.#areNoValue.splice(0, length).includes(true),
    };
    this.through = page.through;
    this.writer.page(page);
    for (const [at, { source, timesTable, fieldTables }] of this.#sources.entries()) {
      const stamps = bySource[at] ?? [];
      const span = spanOf(stamps);
      if (source === null) this.ownTimes = joinSpans(this.ownTimes, span?.isLocal ? null : span);
      if (span === null) continue;
      this.writer.times(timesTable, span);
      for (const [field, table] of fieldTables.entries()) {
        const unit = units[field] ?? null;
        if (unit !== null)
          this.writer.field(table, page, span, summarizeField(messages, stamps, byField[field] ?? [], unit));
      }
    }
  }
}

/** Returns the unit that all numbers of a page have, or `null` if they differ. */
function commonUnitOf(units: readonly (string | null)[]): string | null {
  const first = units.find((unit) => unit !== null) ?? "";
  return units.every((unit) => unit === null || unit === first) ? first : null;
}

function stampIn(message: StoredMessage, source: TimeSource, fields: FieldLookup): Stamp | null {
  if (source === "stored") return { ms: message.timestampMs, isLocal: false };
  const text = ownTimeOf(message, source, fields);
  return text === null ? null : stampOf(text);
}

/**
 * Returns the earliest and the latest of these timestamps. Returns `null` if one is missing, unreadable or
 * negative, or if local times are mixed with absolute ones, because those cannot be compared.
 */
function spanOf(stamps: readonly (Stamp | null)[]): PageTimes | null {
  const isLocal = stamps[0]?.isLocal ?? false;
  let fromMs = Number.POSITIVE_INFINITY;
  let toMs = Number.NEGATIVE_INFINITY;
  for (const stamp of stamps) {
    if (stamp?.isLocal !== isLocal) return null;
    fromMs = Math.min(fromMs, stamp.ms);
    toMs = Math.max(toMs, stamp.ms);
  }
  return fromMs >= 0 ? { fromMs, toMs, isLocal } : null;
}

/** Computes the statistics of one field in a page. `stamps` and `values` have an entry for each message. */
function summarizeField(
  messages: readonly StoredMessage[],
  stamps: readonly (Stamp | null)[],
  values: readonly (number | null)[],
  unit: string,
): FieldSummary {
  const readings: SeriesReading[] = [];
  let skippedPosition = messages.at(-1)?.position ?? 0;
  let isSorted = true;
  let previousMs = 0;
  for (let at = 0; at < messages.length; at += 1) {
    const position = messages[at]?.position ?? 0;
    const timeMs = stamps[at]?.ms ?? 0;
    const value = values[at] ?? null;
    if (value === null || Number.isNaN(value)) skippedPosition = position;
    if (value !== null) readings.push({ timeMs, position, value });
    isSorted &&= timeMs >= previousMs;
    previousMs = timeMs;
  }
  const runs = runsOf(isSorted ? readings : readings.sort(byTime));
  const gapBefore = runs[0]?.count === 0 ? runs.shift() : undefined;
  return { gapBefore, run: runs[0] ?? null, gapAfter: runs[1], skippedPosition, unit };
}
