/**
 * Reads one time series: the values of one payload field across a topic's stored messages. The result also
 * counts the messages that could not be used, such as expired ones, with warnings for the client.
 */

import { systemScheduler } from "../../../../common/scheduler.ts";
import type { FieldPath } from "../../../base/fields/syntax.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { TopicView } from "../../../replica/broker.ts";
import type { CachingContext } from "../../../store/series/cache.ts";
import { readSeries } from "../../../store/series/line.ts";
import type { LineSource } from "../../../store/series/source.ts";
import { findReplayStart, type ReplayWindow, timeMsOf } from "../../replay-rules.ts";
import { type RangeEnd, resolveRangeEnd } from "./before.ts";
import type { SeriesRequestOptions } from "./series-query.ts";
import { described, type SeriesLine } from "./series-report.ts";
import { lineSourceOf, type SeriesCaller } from "./series-source.ts";
import type { HistorySource } from "./source.ts";

export interface SeriesCall extends SeriesCaller {
  readonly asked: SeriesRequestOptions;
  readonly history: ReplayWindow | null;
  readonly end: RangeEnd | null;
  /** The time at which the request arrived, in milliseconds since 1970. */
  readonly nowMs: number;
}

export interface LineQuery {
  readonly topic: TopicView;
  readonly source: HistorySource;
  /** The hidden topic that stores this topic's imported readings, if there are any. */
  readonly imported: Pick<LineQuery, "topic" | "source"> | undefined;
  readonly path: FieldPath;
  /**
   * The shortest interval between the points of the time series, in milliseconds. It applies only if the
   * request has no `?step=`, so that the node chooses the interval.
   */
  readonly leastStepMs: number;
}

export interface FoundLine {
  readonly stepMs: number;
  /** The message position at which the range covered by this time series ends. */
  readonly through: number;
  readonly line: SeriesLine;
}

export async function readLine(
  call: SeriesCall,
  { topic, source, imported, path, leastStepMs }: LineQuery,
): Promise<FoundLine> {
  const { context, response, user, asked, history, end, nowMs } = call;
  const { broker, historyReads } = context;
  const { filters } = source;
  const selection = { ...asked.selection, path };
  const inTurn = <Result>(read: () => Promise<Result>): Promise<Result> =>
    historyReads.run(user, response, limits.historyLimitMax, read);
  const sinceMs = history === null ? 0 : timeMsOf(history.since, nowMs);
  const last = history?.last ?? Number.POSITIVE_INFINITY;
  const isByTime = !Number.isFinite(last);
  const { after, through } = await inTurn(async () => {
    const through = await resolveRangeEnd(context, response, filters, end, source.head);
    const start = { last, since: { atMs: sinceMs } };
    const hasExpired = isByTime || selection.hasExpired;
    return {
      through,
      after:
        history === null ? 0 : await findReplayStart(context, response, filters, start, through, hasExpired),
    };
  });
  const beforeMs = end?.beforeMs ?? Number.POSITIVE_INFINITY;
  const isStored = selection.time === "stored";
  // If the time series uses timestamps supplied by devices, also read the messages stored after `?before=`. A
  // device may upload a measurement long after taking it. A counter needs them for its last increase.
  const readsOn = isByTime && Number.isFinite(beforeMs) && (!isStored || asked.kind === "counter");
  const live = await lineSourceOf(call, topic, source, {
    after,
    through: Math.min(readsOn ? source.head : through, source.newest),
    looksBack: isByTime && !(isStored && asked.kind === "reading"),
  });
  const sources: LineSource[] = [live];
  // `?last=` counts messages in the order of storage, in which imported readings have no meaningful place.
  if (imported !== undefined && isByTime) {
    const range = {
      after: 0,
      through: Math.min(imported.source.newest, end?.through ?? Number.POSITIVE_INFINITY),
      looksBack: false,
    };
    sources.push({ ...(await lineSourceOf(call, imported.topic, imported.source, range)), time: null });
  }
  const plan = {
    ...{ ...asked, selection, sinceMs, beforeMs, leastStepMs },
    lastMs: Math.min(nowMs, beforeMs - 1),
    nowMs: Number.isFinite(end?.through) ? 0 : nowMs,
  };
  const around: CachingContext = {
    local: asked.local,
    dates: broker.state.calendar,
    nowMs: broker.nowMs(),
    expiryOf: (message) => broker.messages.expiryOf(message),
    cache: context.seriesCache,
    scheduler: systemScheduler,
    owner: { user },
  };
  const found = await readSeries(sources, plan, around);
  let keptSince: number | undefined;
  if (broker.messages.trimmedThrough(filters, 0, 0) > 0) {
    const [oldest] = (await inTurn(() => broker.messages.history(topic, 0, 1, source.head, true))).messages;
    if (oldest === undefined) keptSince = nowMs;
    else if (oldest.position > after) keptSince = broker.state.calendar.dateOf(oldest.timestampMs);
  }
  return {
    stepMs: found.stepMs,
    through,
    line: await described(broker, topic, selection, found, keptSince, asked),
  };
}
