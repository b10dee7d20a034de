/** A real message store for time series tests. It can read a series with or without its precomputed summaries. */
import { systemScheduler } from "../../../common/scheduler.ts";
import { zoneNamed } from "../../../src/config/zone.ts";
import { TIME_PROPERTY, withUserProperty } from "../../../src/state-machine/message-properties.ts";
import { type CalendarView, dateIn } from "../../../src/state-machine/stream/calendar.ts";
import type { SegmentStore } from "../../../src/store/segment-store.ts";
import type { SeriesCache } from "../../../src/store/series/cache.ts";
import { type LinePlan, readSeries } from "../../../src/store/series/line.ts";
import { LocalTime } from "../../../src/store/series/local-time.ts";
import type { Expiry, LineSource } from "../../../src/store/series/source.ts";
import type { OrderLimits } from "../../../src/store/series/time-order.ts";
import type { SeriesStore, SummaryPolicy } from "../../../src/store/series-store.ts";
import {
  RemoteSeries,
  type RemoteSeriesOptions,
  seriesHandlers,
} from "../../../src/store/summaries/remote.ts";
import type { SummarySizes } from "../../../src/store/summaries/summaries.ts";
import { query, Stream } from "../contracts/message-store.stream.ts";
import { PackedStore } from "../store/packed-store.ts";

export const MINUTE_MS = 60_000;
export const HOUR_MS = 3_600_000;
export const DAY_MS = 86_400_000;
export const IMPORTED = 1;

export const timeProperty = (time: number | string) =>
  withUserProperty(new Uint8Array(0), TIME_PROPERTY, `${time}`);
export const localTimeIn = (zone: string | null) => new LocalTime(zone === null ? null : zoneNamed(zone));

/** Returns an edge's view of a member's store. `ask` can replace the connection between them. */
export function edgeOf(store: SegmentStore, options: Partial<RemoteSeriesOptions> = {}): RemoteSeries {
  const handlers = seriesHandlers(store);
  return new RemoteSeries({
    ask: (method, params) => handlers[method]!(JSON.parse(JSON.stringify(params))),
    connection: () => 1,
    published: () => Infinity,
    store: { readRecent: () => null, trimmedThrough: () => 0 },
    pageMessages: 19,
    ...options,
  });
}

export type Question = Partial<Omit<LinePlan, "selection"> & LinePlan["selection"]>;

export class House {
  readonly stream = new Stream();
  readonly home: PackedStore;
  live = 3;
  /** Whether long ranges are read by the background task, which makes much larger pages. */
  scans = true;
  /** The time on the replicated clock. */
  nowMs = 0;
  placed: CalendarView["placed"] = [];
  /** The downtime that is subtracted from every message's stored expiry time. */
  downtimeMs = 0;
  cache: SeriesCache | undefined;
  /** Replaces the store as the source of summaries and scans. */
  series: SeriesStore | undefined;
  /** Counts what the last query read: messages on the main thread, readings in the background task, and summary files. */
  reads = { messages: 0, scanned: 0, files: 0 };
  readonly #stores: object[] = [];

  constructor(sizes: Partial<SummarySizes> = {}) {
    this.home = new PackedStore({
      segmentBytes: 12_000,
      compressionSizes: { groupBytesMax: 8_000, pieceBytes: 200 },
      summarySizes: {
        topicMessages: 20,
        newMessages: 8,
        roundMessages: 1,
        pageMessages: 3,
        fileBytes: 900,
        ...sizes,
      },
    });
  }

  readonly dateOf = (timeMs: number) => dateIn(this.placed, timeMs);
  readonly expiryOf = ({ expiresAtMs }: Expiry) => expiresAtMs && expiresAtMs - this.downtimeMs;

  async summarize(policy: Partial<SummaryPolicy> = {}): Promise<void> {
    await this.home.store.summaries?.maintain({ isBusy: () => false, isWanted: () => true, ...policy });
  }

  files(topicId?: number): string[] {
    const name = new RegExp(`/${topicId ?? "\\d+"}-[\\d-]+\\.summary`);
    return this.home.disk.paths().filter((path) => name.test(path));
  }

  planOf({ path = ["v"], conditions = [], time = null, hasExpired = false, ...rest }: Question): LinePlan {
    const nowMs = this.dateOf(this.nowMs);
    return {
      ...{ kind: "reading", hasSum: true, holdMs: Infinity, sinceMs: 0, beforeMs: Infinity, step: null },
      ...{ leastStepMs: MINUTE_MS, local: localTimeIn(null), nowMs, lastMs: nowMs, ...rest },
      selection: { path, conditions, time, hasExpired },
    };
  }

  async read(question: Question, hasSummaries = true, limits?: OrderLimits) {
    const plan = this.planOf(question);
    const after = this.stream.all.findLast((it) => this.dateOf(it.timestampMs) < plan.sinceMs)?.position ?? 0;
    const sources = [
      { ...(await this.#source(this.live, hasSummaries)), after, looksBack: true },
      { ...(await this.#source(IMPORTED, hasSummaries)), time: null },
    ];
    const { nowMs, expiryOf, cache } = this;
    const around = { local: plan.local, dates: this, nowMs, expiryOf, cache, scheduler: systemScheduler };
    this.reads = { messages: 0, scanned: 0, files: 0 };
    return readSeries(sources, plan, around, limits);
  }

  #numberOf(store: object): number {
    if (!this.#stores.includes(store)) this.#stores.push(store);
    return this.#stores.indexOf(store);
  }

  async #source(topicId: number, hasSummaries: boolean): Promise<LineSource> {
    const { store } = this.home;
    const series = this.series ?? store;
    const index = (await series.index?.(topicId)) ?? null;
    const topics = { ids: [topicId] };
    return {
      after: 0,
      through: store.lastPosition,
      looksBack: false,
      page: async (after, through, use) => {
        const { messages, next } = await store.read(query({ topics, after, through, messagesMax: 19 }));
        this.reads.messages += messages.length;
        return use({ messages: messages.map((it) => ({ ...it, expiresAtMs: this.expiryOf(it) })), next });
      },
      scan: async (ranges, plan) => {
        const result = (this.scans && index && (await series.scan?.(topicId, ranges, plan))) || null;
        for (const { numbers } of result?.pages ?? []) this.reads.scanned += numbers.length / 3;
        return result;
      },
      index: index && {
        ...index,
        // A test restarts a node by making a new store, which counts its openings from the start.
        key: `${this.#numberOf(store)} ${index.key}`,
        summaries: (hasSummaries ? index.summaries : []).map((file) => ({
          ...file,
          read: (range) => {
            this.reads.files += 1;
            return file.read(range);
          },
        })),
      },
      startOfLast: (last, through) => store.startOfHistory({ topics, last, through, sinceMs: 0, nowMs: 0 }),
    };
  }
}
