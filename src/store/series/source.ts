/** Gives a time series query the readings and the stored summaries of one topic. */
import { firstIndex } from "../../../common/search.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import type { CalendarView } from "../../state-machine/stream/calendar.ts";
import { scanPage } from "./page-collector.ts";
import type { ReadingContext, ReadingSelection } from "./readings.ts";
import { type ListedPage, RepeatedHours } from "./repeated-hour.ts";
import type { PositionRange, ReadingQuery, ScannedPage, ScanPlan, ScanResult } from "./scan.ts";
import type { SummaryFile } from "./summary-format.ts";

/** What a query can use in place of one topic's messages. */
export interface TopicIndex {
  /** Identifies the topic and the store in caches. It changes when a snapshot replaces the store. */
  readonly key: string;
  /** The topic's summary files in position order. */
  readonly summaries: readonly SummaryFile[];
  /** Returns whether the store still has all messages in `range`, so that statistics of them are valid. */
  isValid(range: PositionRange): boolean;
}

interface SeriesPage {
  readonly messages: readonly StoredMessage[];
  /** The stream position at which this page of a topic's messages ends. The next page is read after it. */
  readonly next: number;
}

/** Provides one topic's messages in a range of positions, including expired ones, to a time series query. */
export interface LineSource extends PositionRange {
  /** Whether earlier messages are read as needed, such as for a counter's value before the first point. */
  readonly looksBack: boolean;
  /**
   * Overrides the query's source of timestamps. Imported readings, for example, always use `jangada-time`.
   */
  readonly time?: ReadingSelection["time"];
  /**
   * Reads the next page of the topic's messages above the position `after` and up to `through`, and passes it
   * to `use`. The page counts against the node's memory limit until `use` has finished.
   */
  page<Result>(after: number, through: number, use: (page: SeriesPage) => Promise<Result>): Promise<Result>;
  /** Reads the first messages of `ranges` in a worker thread. See `SeriesStore.scan`. */
  scan(ranges: readonly PositionRange[], plan: ScanPlan): Promise<ScanResult | null>;
  /** The topic's summaries. If it is `null`, the query reads every message, and caches nothing. */
  readonly index: TopicIndex | null;
  /**
   * Returns the position after which to read in order to get the topic's last `count` messages up to the
   * position `through`.
   */
  startOfLast(count: number, through: number): Promise<number>;
}

export type Expiry = Pick<StoredMessage, "timestampMs" | "expiresAtMs">;

export interface LineContext extends ReadingContext {
  readonly dates: Pick<CalendarView, "dateOf" | "placed">;
  /** Returns when a message expires, allowing for cluster downtime that was detected after it was stored. */
  expiryOf(message: Expiry): number;
}

/** The maximum number of position ranges that are handed to the worker thread at once. */
const RANGES_PER_SCAN = 256;

/** Yields to the event loop if the query has used up its time slice. */
export function pause({ scheduler, owner }: ReadingContext): Promise<void> | undefined {
  return scheduler.isDue() ? scheduler.nextTurn(owner) : undefined;
}

/**
 * Returns the next ranges to read: the parts of the sorted `ranges` that come after `position`. It returns at
 * most `RANGES_PER_SCAN` of them.
 */
function rangesAbove(ranges: readonly PositionRange[], position: number): PositionRange[] {
  const from = firstIndex(ranges, ({ through }) => through > position);
  return ranges
    .slice(from, from + RANGES_PER_SCAN)
    .map(({ after, through }) => ({ after: Math.max(after, position), through }));
}

export class SourceReader {
  readonly source: LineSource;
  readonly query: ReadingQuery;
  readonly #around: LineContext;
  readonly #repeatedHours: RepeatedHours;

  constructor(source: LineSource, { selection, sinceMs, beforeMs }: ReadingQuery, around: LineContext) {
    const { time = selection.time } = source;
    this.source = source;
    this.query = { selection: { ...selection, time }, sinceMs, beforeMs };
    this.#around = around;
    this.#repeatedHours = new RepeatedHours({
      through: source.through,
      read: (after, through) => this.#read(after, through),
      startOfLast: (count, through) => source.startOfLast(count, through),
    });
  }

  /**
   * Reads the messages in `ranges`, which must not overlap, by position. No page spans two ranges, and the
   * pages of one range follow each other without a gap.
   */
  async *pages(ranges: readonly PositionRange[]): AsyncGenerator<ScannedPage> {
    const sorted = ranges.filter((it) => it.after < it.through).sort((a, b) => a.after - b.after);
    let end = 0;
    for await (const page of this.#pagesOf(sorted)) {
      const range = sorted[firstIndex(sorted, ({ through }) => through >= page.through)];
      yield this.#repeatedHours.resolve({ ...page, after: Math.max(end, range?.after ?? 0) }, this.query);
      end = page.through;
    }
  }

  async *#pagesOf(sorted: readonly PositionRange[]): AsyncGenerator<ScannedPage> {
    const { local, dates, nowMs, expiryOf } = this.#around;
    const plan = { ...this.query, zone: local.zone?.name, dates: dates.placed, nowMs };
    let rest = rangesAbove(sorted, 0);
    let nextScan: Promise<ScanResult | null> | null = null;
    for (let first = rest[0]; first !== undefined; first = rest[0]) {
      const scanned: ScanResult | null = await (nextScan ?? this.source.scan(rest, plan));
      rest = rangesAbove(sorted, scanned?.next ?? (yield* this.#page(first.after, first.through)));
      // The worker thread reads on while the caller aggregates these pages. The caller may stop before it
      // awaits that scan, so a failure must not count as unhandled.
      nextScan = scanned === null || rest.length === 0 ? null : this.source.scan(rest, plan);
      nextScan?.catch(() => undefined);
      for (const page of scanned?.pages ?? []) {
        // The worker thread sees expiry times as they were stored. If downtime has since made one of its
        // messages expire, read the page again here, where the times are corrected.
        if (expiryOf(page) > nowMs) yield page;
        else for (let from = page.after; from < page.through;) from = yield* this.#page(from, page.through);
        await pause(this.#around);
      }
    }
  }

  /** Reads one page in this thread, and returns the position at which it ends. */
  async *#page(after: number, through: number): AsyncGenerator<ScannedPage, number> {
    const { page, next } = await this.#read(after, through);
    if (page !== null) yield page;
    return next;
  }

  async #read(after: number, through: number): Promise<ListedPage> {
    await pause(this.#around);
    return this.source.page(after, through, async ({ messages, next }) => ({
      page: await scanPage(messages, this.query, this.#around),
      positions: messages.map(({ position }) => position),
      next,
    }));
  }
}
