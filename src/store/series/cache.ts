/**
 * Caches what time series queries have computed from the pages of messages that they had to read. A chart
 * that is requested again, also for a period that has moved on, then reads only the pages at its two ends.
 *
 * Stored messages never change, so nothing has to invalidate an entry. A query checks each page for what may
 * have happened since: retention, expiry, a clock correction, or a replacement of the store. Entries belong
 * to no user, because a route checks the permission for the whole topic before it queries.
 */
import { LRUCache } from "lru-cache";
import { firstIndex } from "../../../common/search.ts";
import type { SeriesTimeRange, Tally } from "./readings.ts";
import type { PositionRange, ScannedPage } from "./scan.ts";
import type { Expiry, LineContext, SourceReader } from "./source.ts";
import type { TimeSpan } from "./summary-format.ts";
import type { RunStatistics, StepsOptions } from "./sums.ts";

/** A page of messages that an earlier query has read. */
export interface CachedPage extends PositionRange, TimeSpan, Expiry {
  /** The statistics for each time bucket, or `null` if the page lay outside that query's period. */
  readonly runs: readonly RunStatistics[] | null;
  readonly tally: Tally;
}

/** The context of a time series query, plus an optional cache of the statistics that earlier queries computed. */
export interface CachingContext extends LineContext {
  readonly cache?: SeriesCache | undefined;
}

interface Entry {
  /** The table with which storage times were converted to dates. A clock correction replaces it. */
  readonly dates: LineContext["dates"]["placed"];
  /** The pages in position order. They do not overlap. */
  readonly pages: readonly CachedPage[];
}

/** The estimated heap bytes of an entry without its key, of a page, and of one of its runs. */
const BYTES = { entry: 300, page: 450, run: 500 } as const;
/** A page is cached only if each run stands for this many messages. Fewer are not worth the memory. */
const MESSAGES_PER_RUN_MIN = 8;
/** How long an unused entry is kept, so that the figures of a deleted topic do not stay in memory. */
const UNUSED_MS_MAX = 3_600_000;

function bytesOf({ runs }: CachedPage): number {
  return BYTES.page + BYTES.run * (runs?.length ?? 0);
}

function totalBytesOf(pages: readonly CachedPage[]): number {
  return pages.reduce((sum, page) => sum + bytesOf(page), 0);
}

export class SeriesCache {
  readonly #entries: LRUCache<string, Entry>;

  constructor(bytesMax: number) {
    this.#entries = new LRUCache({
      maxSize: bytesMax,
      sizeCalculation: ({ pages }, key) => BYTES.entry + 2 * key.length + totalBytesOf(pages),
      ttl: UNUSED_MS_MAX,
      ttlAutopurge: true,
    });
  }

  get bytes(): number {
    return this.#entries.calculatedSize;
  }

  /** Returns the cached pages for one query of a topic, unless that topic cannot be cached. */
  open(reader: SourceReader, steps: StepsOptions, around: LineContext): CachedLine | undefined {
    const { source, query } = reader;
    const { index } = source;
    if (index === null) return undefined;
    const { step, local, holdMs } = steps;
    const key = JSON.stringify([index.key, query.selection, local.zone?.name, step, holdMs]);
    const dates = around.dates.placed;
    const entry = this.#entries.get(key);
    const pages = entry?.dates === dates ? entry.pages : [];
    return new CachedLine({
      pages: pages.filter((page) => index.isValid(page) && around.expiryOf(page) > around.nowMs),
      period: query,
      newest: source.through,
      // One series may take half of the cache, so that it does not evict all the others.
      bytesMax: this.#entries.maxSize / 2,
      save: (kept) => this.#entries.set(key, kept.length === 0 ? undefined : { dates, pages: kept }),
    });
  }
}

interface CachedLineOptions {
  /** The cached pages that are still valid, in position order. */
  readonly pages: readonly CachedPage[];
  readonly period: SeriesTimeRange;
  /** The position at which the queried messages end. */
  readonly newest: number;
  readonly bytesMax: number;
  readonly save: (pages: readonly CachedPage[]) => void;
}

/** One query's view of the cache. It changes nothing that other queries see until it is closed. */
export class CachedLine {
  readonly #options: CachedLineOptions;
  /** The cached pages that can stand in for their messages in the queried period. */
  readonly #usable: readonly CachedPage[];
  /** The pages that this query has used or read. */
  readonly #kept: CachedPage[] = [];
  #keptBytes = 0;

  constructor(options: CachedLineOptions) {
    this.#options = options;
    this.#usable = options.pages.filter(
      (page) => this.#isOutside(page) || (page.runs !== null && this.#isInside(page)),
    );
  }

  /** Returns the usable pages that lie within `range`, in position order. */
  within({ after, through }: PositionRange): readonly CachedPage[] {
    const from = firstIndex(this.#usable, (page) => page.after >= after);
    const to = firstIndex(this.#usable, (page) => page.through > through);
    return this.#usable.slice(from, to);
  }

  /** Returns whether usable pages cover all of `range`, so that its summaries are not needed. */
  covers({ after, through }: PositionRange): boolean {
    let end = after;
    for (let at = firstIndex(this.#usable, (page) => page.through > after); end < through; at += 1) {
      const page = this.#usable[at];
      if (page === undefined || page.after > end) return false;
      end = page.through;
    }
    return true;
  }

  /** Keeps a cached page that the query has used. */
  keep(page: CachedPage): void {
    if (this.#keptBytes + bytesOf(page) > this.#options.bytesMax) return;
    this.#keptBytes += bytesOf(page);
    this.#kept.push(page);
  }

  /** Keeps a page that the query has read. `runs` are the statistics of its readings in the period. */
  add(page: ScannedPage, runs: readonly RunStatistics[]): void {
    const { after, through, fromMs, toMs, timestampMs, expiresAtMs, tally } = page;
    // The newest page is still growing, and a message can move the ambiguous times of its neighbours.
    if (through >= this.#options.newest || page.ambiguous.length > 0) return;
    if (page.messages < MESSAGES_PER_RUN_MIN * Math.max(1, runs.length)) return;
    const isInside = this.#isInside(page);
    if (isInside || this.#isOutside(page))
      this.keep({
        after,
        through,
        fromMs,
        toMs,
        timestampMs,
        expiresAtMs,
        tally,
        runs: isInside ? runs : null,
      });
  }

  /** Saves the kept pages. If there is space, those of other periods stay in the cache too. */
  close(): void {
    const { pages, bytesMax, save } = this.#options;
    const kept = this.#kept.sort(byPosition);
    const others = pages.filter(({ after, through }) => {
      const next = kept[firstIndex(kept, (page) => page.through > after)];
      return next === undefined || next.after >= through;
    });
    save(this.#keptBytes + totalBytesOf(others) > bytesMax ? kept : kept.concat(others).sort(byPosition));
  }

  #isInside({ fromMs, toMs }: TimeSpan): boolean {
    return fromMs >= this.#options.period.sinceMs && toMs < this.#options.period.beforeMs;
  }

  #isOutside({ fromMs, toMs }: TimeSpan): boolean {
    return toMs < this.#options.period.sinceMs || fromMs >= this.#options.period.beforeMs;
  }
}

function byPosition(one: PositionRange, other: PositionRange): number {
  return one.after - other.after;
}
