/** Connects a time series query to a topic's stored messages, within the limits on one request's reads. */
import type { ServerResponse } from "node:http";
import { limits } from "../../../base/limits/limits.ts";
import { isCacheable } from "../../../base/topic-names/topic-name.ts";
import type { TopicView } from "../../../replica/broker.ts";
import type { SeriesCache } from "../../../store/series/cache.ts";
import type { LineSource } from "../../../store/series/source.ts";
import { findReplayStart, type ReplayWindow } from "../../replay-rules.ts";
import type { HttpContext } from "../context.ts";
import { assertClientConnected, type HistoryReads } from "./history-reads.ts";
import type { HistorySource } from "./source.ts";

export interface SeriesCaller {
  readonly context: HttpContext & { readonly historyReads: HistoryReads; readonly seriesCache: SeriesCache };
  readonly response: ServerResponse;
  readonly user: string;
}

const ALL_TIME: ReplayWindow["since"] = { atMs: 0 };

export async function lineSourceOf(
  { context, response, user }: SeriesCaller,
  topic: TopicView,
  source: HistorySource,
  range: Pick<LineSource, "after" | "through" | "looksBack">,
): Promise<LineSource> {
  const { broker, historyReads, responseBudget } = context;
  const inTurn = <Result>(read: () => Promise<Result>): Promise<Result> =>
    historyReads.run(user, response, limits.historyLimitMax, read);
  const index = await broker.messages.index(topic.id);
  // A missing index usually means that scans are unavailable too, and on an edge each attempt costs an RPC.
  // Dead-letter topics never have an index, but can be scanned.
  const mayScan = index !== null || !isCacheable(topic);
  return {
    ...range,
    index,
    page: (after, through, use) => {
      const read = (bytesMax?: number) =>
        broker.messages.history(topic, after, limits.historyLimitMax, through, true, bytesMax).then(use);
      return inTurn(() => responseBudget.make(response, source.pageBytes, read, read));
    },
    // Scans the topic's stored messages without waiting. Other reads are queued (`inTurn`) to keep the main
    // thread free for publishers, but a scan does almost all of its work on another thread.
    async scan(ranges, plan) {
      assertClientConnected(response);
      return mayScan ? broker.messages.scan(topic.id, ranges, plan) : null;
    },
    startOfLast: (last, through) =>
      inTurn(() =>
        findReplayStart(context, response, source.filters, { last, since: ALL_TIME }, through, true),
      ),
  };
}
