/**
 * Reads a topic's summary files for a time series query, and applies the query's field, conditions and time
 * zone to the statistics of each page of messages.
 */
import { firstIndex } from "../../../common/search.ts";
import { DAY_MS } from "../../../common/units.ts";
import { type FieldCondition, isSamePath } from "../../base/fields/syntax.ts";
import type { ReadingSelection, Tally } from "./readings.ts";
import { overlap, type PositionRange } from "./scan.ts";
import type { LineContext, SourceReader } from "./source.ts";
import {
  type OuterGaps,
  PartReader,
  type StoredPage,
  type TimeSource,
  type TimeSpan,
  tableName,
} from "./summary-format.ts";
import type { RunStatistics } from "./sums.ts";

/** A page of messages whose times are known from its summary. */
export interface SummarizedPage extends PositionRange, TimeSpan, OuterGaps {
  /** When the first message was stored, on the cluster's replicated clock. */
  readonly timestampMs: number;
  /** The statistics of the readings: `null` if there are none, and `undefined` if the summary cannot tell. */
  readonly run: RunStatistics | null | undefined;
  readonly tally: Tally;
}

/** The names of the tables that a query needs for pages that take their timestamps from `time`. */
interface Tables {
  readonly time: TimeSource;
  readonly times: string;
  readonly field: string;
  readonly conditions: readonly (readonly [table: string, condition: FieldCondition])[];
  /** The field whose gaps the query needs, if any. */
  readonly gapsOf: ReadingSelection["path"] | null;
  readonly unit: ReadingSelection["unit"];
}

type Contribution = Pick<SummarizedPage, "run" | "tally" | keyof OuterGaps>;

const UNKNOWN: Contribution = { run: undefined, tally: {} };
/**
 * The longest time span of a page with local timestamps whose summary is used. Each day of it must be checked
 * for a daylight saving change, so the messages of a longer page are read instead.
 */
const LOCAL_SPAN_MS_MAX = 60 * DAY_MS;

/**
 * Yields the pages within `range` that have a valid summary, in position order, in batches. It skips the
 * files and parts of files whose messages in that range are `isCached`.
 */
export async function* summarizedPages(
  { source: { index }, query: { selection } }: SourceReader,
  range: PositionRange,
  around: LineContext,
  isCached: (range: PositionRange) => boolean,
): AsyncGenerator<readonly SummarizedPage[]> {
  if (index === null) return;
  const isNeeded = (some: PositionRange): boolean =>
    overlap(some, range) &&
    !isCached({ after: Math.max(some.after, range.after), through: Math.min(some.through, range.through) });
  const withProperty = tablesOf(selection.time, selection);
  const withoutProperty = tablesOf(selection.time ?? "stored", selection);
  for (const file of index.summaries.filter(isNeeded)) {
    for (const compressed of (await file.read(range)).filter(isNeeded)) {
      const part = new PartReader(compressed);
      const pages: SummarizedPage[] = [];
      const isAllValid = index.isValid(compressed);
      for (const page of part.pages) {
        const { after, through, timestampMs, expiresAtMs } = page;
        if (after < range.after || through > range.through || !(isAllValid || index.isValid(page))) continue;
        const tables = page.hasOwnTime ? withProperty : withoutProperty;
        const times = timesOf(part, page, tables, around);
        if (times === null) continue;
        const omitsSome = !selection.hasExpired && expiresAtMs !== 0 && around.expiryOf(page) <= around.nowMs;
        const { run, tally, gapBefore, gapAfter } = omitsSome
          ? UNKNOWN
          : contributionOf(part, page, tables, times);
        const { fromMs, toMs } = times;
        pages.push({ after, through, timestampMs, fromMs, toMs, run, tally, gapBefore, gapAfter });
      }
      yield pages;
    }
  }
}

function tablesOf(time: TimeSource, { path, conditions, hasGaps, unit }: ReadingSelection): Tables {
  return {
    time,
    times: tableName(time),
    field: tableName(time, path),
    conditions: conditions.map((condition) => [tableName(time, condition.path), condition]),
    gapsOf: hasGaps ? path : null,
    unit,
  };
}

/**
 * Returns the span of a page's times as the query sees them, after clock corrections and in its time zone.
 * Returns `null` if the times are unknown or do not all move by the same amount.
 */
function timesOf(part: PartReader, page: StoredPage, tables: Tables, around: LineContext): TimeSpan | null {
  const times = part.times(tables.times, page);
  if (times === undefined) return null;
  if (tables.time !== "stored" && !times.isLocal) return times;
  const shiftMs = times.isLocal ? zoneShiftOf(times, around) : clockShiftOf(times, around);
  return shiftMs === null ? null : { fromMs: times.fromMs + shiftMs, toMs: times.toMs + shiftMs };
}

function clockShiftOf({ fromMs, toMs }: TimeSpan, { dates: { placed } }: LineContext): number | null {
  const indexAt = (timeMs: number): number =>
    Math.max(0, firstIndex(placed, (era) => era.fromMs > timeMs) - 1);
  const at = indexAt(fromMs);
  const era = placed[at];
  if (era === undefined) return 0;
  return at === indexAt(toMs) && toMs + era.offsetMs <= era.latestMs ? era.offsetMs : null;
}

function zoneShiftOf({ fromMs, toMs }: TimeSpan, { local }: LineContext): number | null {
  if (toMs - fromMs > LOCAL_SPAN_MS_MAX) return null;
  const offsetMs = local.offsetAt(toMs + DAY_MS);
  for (let timeMs = fromMs - DAY_MS; timeMs < toMs + DAY_MS; timeMs += DAY_MS)
    if (local.offsetAt(timeMs) !== offsetMs) return null;
  return -offsetMs;
}

function contributionOf(part: PartReader, page: StoredPage, tables: Tables, times: TimeSpan): Contribution {
  // No condition excludes a whole payload that says that there is no value.
  if (page.hasNoValuePayload && tables.gapsOf !== null && tables.conditions.length > 0) return UNKNOWN;
  let isDecided = true;
  for (const [table, condition] of tables.conditions) {
    const run = part.field(table, page, times)?.run;
    // A condition on the value itself may exclude all numbers of a page, but not its gaps.
    if (tables.gapsOf !== null && run?.count !== page.messages && isSamePath(condition.path, tables.gapsOf)) {
      isDecided = false;
      continue;
    }
    const verdict = verdictOf(run, page.messages, condition);
    if (verdict === false)
      return { run: null, tally: { unselected: { count: page.messages, position: page.through } } };
    isDecided &&= verdict === true;
  }
  const field = isDecided ? part.field(tables.field, page, times) : undefined;
  if (field === undefined) return UNKNOWN;
  const { run, unit } = field;
  if (unit !== "" && unit !== (tables.unit ?? unit)) return UNKNOWN;
  const count = page.messages - (run?.count ?? 0);
  const tally: Tally = count === 0 ? {} : { skipped: { count, position: field.skippedPosition } };
  if (run !== null && unit !== "") tally.units = [{ unit, timeMs: run.last.timeMs }];
  return {
    run,
    tally,
    gapBefore: tables.gapsOf === null ? undefined : field.gapBefore,
    gapAfter: tables.gapsOf === null ? undefined : field.gapAfter,
  };
}

/**
 * Tests a condition against the minimum and maximum of its field in a page. Returns true if all `messages`
 * meet it, false if none does, and otherwise `null`. Equality is never confirmed, because two long ids can
 * round to the same number.
 */
function verdictOf(
  run: RunStatistics | null | undefined,
  messages: number,
  { operator, number: limit }: FieldCondition,
): boolean | null {
  if (!run || limit === null) return null;
  const ifAllAreNumbers = run.count === messages ? true : null;
  if (operator === "=" || operator === "!=") {
    if (run.min <= limit && limit <= run.max) return null;
    return operator === "!=" && ifAllAreNumbers;
  }
  const holds = (value: number): boolean =>
    value === limit ? operator.endsWith("=") : value < limit === operator.startsWith("<");
  return holds(run.min) === holds(run.max) ? holds(run.min) && ifAllAreNumbers : null;
}
