/**
 * The format of summary files, which hold statistics for each page of up to 192 messages of one topic.
 *
 *     TOPIC-AFTER-THROUGH[-FROM-TO].summary.tmp    part...
 *     part    checksum:u32 bytes:u32 after:f64 through:f64 tables
 *
 * The tables (summary-tables.ts) have one row for each page. There is one for the pages themselves, one for
 * each source of timestamps, and one for each field under each such source.
 *
 * The names end in `.tmp` because releases without summaries delete such files at startup. After a rollback,
 * summaries therefore neither go stale nor outlive the erasure of their topic.
 */
import { crc32 } from "node:zlib";
import type { FieldPath } from "../../base/fields/syntax.ts";
import type { ReadingSelection } from "./readings.ts";
import type { PositionRange } from "./scan.ts";
import { type Columns, cell, TableReader, TableWriter } from "./summary-tables.ts";
import { gapRun, type RunStatistics, SCALE, type SeriesReading } from "./sums.ts";

/**
 * The version of the format, which is part of each checksum, so that files of other versions are rebuilt.
 * Raise it also if a message would be read as another value or time, or if a statistic changes its meaning.
 */
export const SUMMARY_VERSION = 5;
const HEADER_BYTES = 24;
const NAME = /^(\d+)-(\d+)-(\d+)(?:-(\d+)-(\d+))?\.summary\.tmp$/;
/** The significant digits that are stored of a fractional sum. The rest is noise that would not compress. */
const DIGITS = 14;
/** The significant digits that are stored of the sum of a counter's falls, which only a warning shows. */
const FALLEN_DIGITS = 10;
/** The columns of a field's table at which the four numbers of `gapBefore` and of `gapAfter` begin. */
const GAP_COLUMNS = { gapBefore: 19, gapAfter: 23 } as const;
/** The column from which a field's table has the character codes of its unit. */
const UNIT_COLUMN = 27;
const PAGES = "null\npages";

/** The earliest and the latest time of some messages. */
export interface TimeSpan {
  readonly fromMs: number;
  readonly toMs: number;
}

export interface SummaryName extends PositionRange {
  readonly topicId: number;
  /**
   * The earliest and latest `jangada-time` of the summarized messages, so that a query can skip the file
   * without opening it. It is `null` if any message lacks that property or has a local time in it.
   */
  readonly ownTimes: TimeSpan | null;
}

export interface SummaryFile extends SummaryName {
  /** Reads the parts that overlap `range`. Returns none if the file is missing or damaged, and it is then rebuilt. */
  read(range: PositionRange): Promise<readonly SummaryPart[]>;
}

export interface PageFacts extends PositionRange {
  readonly messages: number;
  /** When the first message was stored, on the cluster's replicated clock. */
  readonly timestampMs: number;
  /** The earliest expiry time of a message, or 0 if none expires. */
  readonly expiresAtMs: number;
  /** Whether any message has a `jangada-time` property. */
  readonly hasOwnTime: boolean;
  /** Whether the whole payload of any message says that there is no value. */
  readonly hasNoValuePayload: boolean;
}

export interface PageTimes extends TimeSpan {
  /** Whether the times were written without a UTC offset. They are then stored as if they were in UTC. */
  readonly isLocal: boolean;
}

/** The readings of a page that say that there is no value, and that lie outside the span of its values. */
export interface OuterGaps {
  /** Those before the first value, or all if the page has no value. */
  readonly gapBefore?: RunStatistics | undefined;
  readonly gapAfter?: RunStatistics | undefined;
}

export interface FieldSummary extends OuterGaps {
  /** The statistics of the field's values, or `null` if no message has a number in it. */
  readonly run: RunStatistics | null;
  /** The position of the newest message without a number in the field. Meaningless if all have one. */
  readonly skippedPosition: number;
  /** The unit of all values, or "" if none has one. A page with several units has no summary. */
  readonly unit: string;
}

/**
 * Where a message's timestamp comes from: a payload field, "stored" for its time of storage, or `null` for
 * its `jangada-time` property. Unlike in a query, `null` does not fall back to the time of storage.
 */
export type TimeSource = ReadingSelection["time"];

export function summaryFileName({ topicId, after, through, ownTimes }: SummaryName): string {
  const times = ownTimes === null ? "" : `-${ownTimes.fromMs}-${ownTimes.toMs}`;
  return `${topicId}-${after}-${through}${times}.summary.tmp`;
}

/** Parses a name made by `summaryFileName`. Returns `null` for any other name. */
export function parseSummaryFileName(name: string): SummaryName | null {
  const [, topicId, after, through, from, to] = NAME.exec(name) ?? [];
  if (topicId === undefined) return null;
  const ownTimes = from === undefined ? null : { fromMs: Number(from), toMs: Number(to) };
  return { topicId: Number(topicId), after: Number(after), through: Number(through), ownTimes };
}

/** Returns the span that covers both, or `null` if either is unknown. */
export function joinSpans(one: TimeSpan | null, other: TimeSpan | null): TimeSpan | null {
  return one && other && { fromMs: Math.min(one.fromMs, other.fromMs), toMs: Math.max(one.toMs, other.toMs) };
}

/**
 * Returns the name of a table in a summary file. The table has the statistics of `field` when timestamps are
 * taken from `time`. Without `field`, it has the time span of each page.
 */
export function tableName(time: TimeSource, field?: FieldPath): string {
  return `${JSON.stringify(field ?? null)}\n${JSON.stringify(time)}`;
}

function checksumOf(part: Buffer, topicId: number): number {
  return crc32(part.subarray(4), crc32(`${SUMMARY_VERSION} ${topicId}`));
}

function storedSum(scaled: number): number {
  const sum = scaled / SCALE;
  return Number.isInteger(sum) ? sum : Number(sum.toPrecision(DIGITS));
}

function endsOf(run: RunStatistics | undefined): SeriesReading[] {
  return run === undefined ? [] : [run.first, run.last];
}

/** Encodes one part of a summary file. Numbers are stored relative to similar ones, so that they compress. */
export class PartWriter {
  readonly #tables = new TableWriter();
  #timestampMs = 0;

  /** Starts the next page, which must begin where the previous one ends. */
  page({
    after,
    through,
    messages,
    timestampMs,
    expiresAtMs,
    hasOwnTime,
    hasNoValuePayload,
  }: PageFacts): void {
    this.#tables.nextRow();
    const lifetimeMs = expiresAtMs === 0 ? Number.NaN : expiresAtMs - timestampMs;
    this.#tables.set(PAGES, [
      through - after,
      messages,
      timestampMs - this.#timestampMs,
      lifetimeMs,
      Number(hasOwnTime),
      Number(hasNoValuePayload),
    ]);
    this.#timestampMs = timestampMs;
  }

  times(table: string, { fromMs, toMs, isLocal }: PageTimes): void {
    this.#tables.set(table, [fromMs - this.#timestampMs, toMs - fromMs, Number(isLocal)]);
  }

  field(table: string, page: PageFacts, times: TimeSpan, summary: FieldSummary): void {
    const { run, skippedPosition } = summary;
    const row = [page.messages - (run?.count ?? 0), page.through - skippedPosition];
    if (run !== null) {
      const { first, last } = run;
      row.push(run.min, run.max, storedSum(run.sum), storedSum(run.area), run.gapMs);
      row.push(first.timeMs - times.fromMs, first.position - page.after, first.value);
      row.push(times.toMs - last.timeMs, page.through - last.position, last.value);
      // JSON cannot store a sum that has overflowed, so such a page is left to be read.
      if (!row.every(Number.isFinite)) return;
      row.push(run.lastChange, Number(run.fallen.toPrecision(FALLEN_DIGITS)), run.changeBound);
      row.push(last.timeMs - first.timeMs - run.heldMs, Number(run.startsSlowly), Number(run.endsSlowly));
    }
    for (const side of ["gapBefore", "gapAfter"] as const)
      for (const [at, { timeMs, position }] of endsOf(summary[side]).entries()) {
        row[GAP_COLUMNS[side] + 2 * at] = timeMs - times.fromMs;
        row[GAP_COLUMNS[side] + 2 * at + 1] = position - page.after;
      }
    for (let at = 0; at < summary.unit.length; at += 1) row[UNIT_COLUMN + at] = summary.unit.charCodeAt(at);
    this.#tables.set(table, row);
  }

  finish(topicId: number, { after, through }: PositionRange): Uint8Array {
    const body = this.#tables.finish();
    const part = Buffer.alloc(HEADER_BYTES + body.length);
    part.writeUInt32LE(part.length, 4);
    part.writeDoubleLE(after, 8);
    part.writeDoubleLE(through, 16);
    body.copy(part, HEADER_BYTES);
    part.writeUInt32LE(checksumOf(part, topicId), 0);
    return part;
  }
}

/** One part of a summary file, verified but still compressed. */
export interface SummaryPart extends PositionRange {
  readonly body: Buffer;
}

/** Splits a file into its parts. Returns `null` unless they are intact and cover what the name says. */
export function splitSummaryFile(bytes: Buffer, name: SummaryName): SummaryPart[] | null {
  const parts: SummaryPart[] = [];
  let { after } = name;
  for (let at = 0; at < bytes.length;) {
    if (at + HEADER_BYTES > bytes.length) return null;
    const part = bytes.subarray(at, at + bytes.readUInt32LE(at + 4));
    if (part.length < HEADER_BYTES || part.readUInt32LE(0) !== checksumOf(part, name.topicId)) return null;
    if (part.readDoubleLE(8) !== after) return null;
    const through = part.readDoubleLE(16);
    parts.push({ after, through, body: part.subarray(HEADER_BYTES) });
    after = through;
    at += part.length;
  }
  return after === name.through ? parts : null;
}

export interface StoredPage extends PageFacts {
  /** The page's index in its part of the summary file. */
  readonly row: number;
}

/**
 * Decodes a page's readings without a value that come before its first value or after its last one, depending on
 * `column` (see `GAP_COLUMNS`). Returns `undefined` if there are none.
 */
function gapAt(
  columns: Columns,
  column: number,
  page: StoredPage,
  times: TimeSpan,
): RunStatistics | undefined {
  if (Number.isNaN(cell(columns, column, page.row))) return undefined;
  const readingAt = (at: number): SeriesReading => ({
    timeMs: times.fromMs + cell(columns, at, page.row),
    position: page.after + cell(columns, at + 1, page.row),
    value: Number.NaN,
  });
  return gapRun(readingAt(column), readingAt(column + 2));
}

/** Decodes one part of a summary file. */
export class PartReader {
  readonly pages: StoredPage[] = [];
  readonly #tables: TableReader;

  constructor(part: SummaryPart) {
    this.#tables = new TableReader(part.body);
    const columns = this.#tables.get(PAGES);
    let { after } = part;
    let timestampMs = 0;
    for (let row = 0; after < part.through; row += 1) {
      const through = after + cell(columns, 0, row);
      timestampMs += cell(columns, 2, row);
      const expiresAtMs = Number.isNaN(cell(columns, 3, row)) ? 0 : timestampMs + cell(columns, 3, row);
      const hasOwnTime = cell(columns, 4, row) === 1;
      this.pages.push({
        row,
        after,
        through,
        messages: cell(columns, 1, row),
        timestampMs,
        expiresAtMs,
        hasOwnTime,
        hasNoValuePayload: cell(columns, 5, row) === 1,
      });
      after = through;
    }
  }

  /** Returns the span of a page's times, or `undefined` if not all of its messages have such a time. */
  times(table: string, { row, timestampMs }: StoredPage): PageTimes | undefined {
    const columns = this.#tables.get(table);
    if (Number.isNaN(cell(columns, 0, row))) return undefined;
    const fromMs = timestampMs + cell(columns, 0, row);
    return { fromMs, toMs: fromMs + cell(columns, 1, row), isLocal: cell(columns, 2, row) === 1 };
  }

  /** Returns the summary of a field in a page that spans `times`, or `undefined` if there is none. */
  field(table: string, page: StoredPage, times: TimeSpan): FieldSummary | undefined {
    const { row } = page;
    const columns = this.#tables.get(table);
    if (Number.isNaN(cell(columns, 0, row))) return undefined;
    const count = page.messages - cell(columns, 0, row);
    const skippedPosition = page.through - cell(columns, 1, row);
    const mayHaveGaps = count < page.messages;
    const gapBefore = mayHaveGaps ? gapAt(columns, GAP_COLUMNS.gapBefore, page, times) : undefined;
    const gapAfter = mayHaveGaps ? gapAt(columns, GAP_COLUMNS.gapAfter, page, times) : undefined;
    if (count === 0) return { run: null, skippedPosition, unit: "", gapBefore, gapAfter };
    const first = {
      timeMs: times.fromMs + cell(columns, 7, row),
      position: page.after + cell(columns, 8, row),
      value: cell(columns, 9, row),
    };
    const last = {
      timeMs: times.toMs - cell(columns, 10, row),
      position: page.through - cell(columns, 11, row),
      value: cell(columns, 12, row),
    };
    const run = {
      count,
      min: cell(columns, 2, row),
      max: cell(columns, 3, row),
      first,
      last,
      sum: cell(columns, 4, row) * SCALE,
      area: cell(columns, 5, row) * SCALE,
      heldMs: last.timeMs - first.timeMs - cell(columns, 16, row),
      gapMs: cell(columns, 6, row),
      lastChange: cell(columns, 13, row),
      fallen: cell(columns, 14, row),
      changeBound: cell(columns, 15, row),
      startsSlowly: cell(columns, 17, row) === 1,
      endsSlowly: cell(columns, 18, row) === 1,
    };
    let unit = "";
    while (cell(columns, UNIT_COLUMN + unit.length, row) > 0)
      unit += String.fromCharCode(cell(columns, UNIT_COLUMN + unit.length, row));
    return { run, skippedPosition, unit, gapBefore, gapAfter };
  }
}
