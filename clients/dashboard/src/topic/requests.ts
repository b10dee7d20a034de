/**
 * The dashboard's HTTP requests for a topic's statistics and messages. A browser allows only a few
 * connections per server, so callers run these requests one at a time, through the `inTurn` queue.
 */
import { JangadaError } from "@jangada/client";
import { type RatedTopic, read, request } from "../api.ts";
import { refreshIdentity } from "../use-authentication.ts";
import { latestMessages } from "./current.ts";
import type { Page, ReadPage, Stored } from "./pages.ts";
import type { ReadSeries } from "./series.ts";

export const POLL_INTERVAL_MS = 1_000;

/** Returns a function that runs its tasks one after another. */
export function serialQueue(): <Result>(task: () => Promise<Result>) => Promise<Result> {
  let turn: Promise<unknown> = Promise.resolve();
  return (task) => {
    const result = turn.then(task);
    turn = result.catch((error: unknown) => {
      if (error instanceof JangadaError && (error.status === 401 || error.status === 403)) refreshIdentity();
    });
    return result;
  };
}

export const inTurn = serialQueue();

export function queryOf(values: Readonly<Record<string, string | number | readonly string[]>>): string {
  return Object.entries(values)
    .flatMap(([name, value]) => [value].flat().map((one) => `${name}=${encodeURIComponent(one)}`))
    .join("&");
}

/** The timeout for a time series query, for which the node may have to read millions of messages. */
const SERIES_TIMEOUT_MS = 120_000;

/** Returns a function that queries time series. Any of `signals` aborts its requests. */
export function seriesReader(...signals: AbortSignal[]): ReadSeries {
  return (path, query) =>
    read(`${path}?${queryOf(query)}`, AbortSignal.any([...signals, AbortSignal.timeout(SERIES_TIMEOUT_MS)]));
}

/**
 * Returns the node's current time from the response's `Date` header, which has a resolution of one second.
 */
const nowMsOf = ({ headers }: Response): number => Date.parse(headers.get("date") ?? "") || Date.now();

/**
 * Returns a function that fetches pages of messages for a topic or topic filter. A single topic is queried as
 * if it were a filter, so that a topic that does not exist gives an empty page instead of an error.
 * `withPublisher` asks for the publishers, which needs a permission.
 */
export function pagesOf(
  topic: string,
  withPublisher = false,
): (...asked: Parameters<ReadPage>) => Promise<Page & { readonly nowMs: number }> {
  return async (route, query) => {
    const response = await request(
      "GET",
      `${route}?${queryOf({ topic, ...query, ...(withPublisher && { publisher: "true" }) })}`,
    );
    return {
      ...(await response.json()),
      position: response.headers.get("jangada-position") ?? "",
      nowMs: nowMsOf(response),
    };
  };
}

/** Returns whether retention has removed any message of the topics that match a filter. */
export async function hasTrimmed(filter: string): Promise<boolean> {
  const pages = pagesOf(filter);
  const { position } = await pages("messages", { last: 0 });
  // The node reports a gap if messages are missing after an event id. Position 0 precedes all messages.
  const { gap } = await pages("messages", { after: position.replace(/^\d+/, "0"), limit: 1 });
  return gap !== undefined;
}

export interface TopicSnapshot {
  /** The topic's metadata and statistics, or `undefined` if the topic does not exist. */
  readonly info: RatedTopic | undefined;
  /** The topic's newest message apart from late readings, or its retained message if no other is stored. */
  readonly current: Stored | undefined;
  readonly previous: Stored | undefined;
  readonly retained: Stored | undefined;
  /** The number of times that the topic was deleted while the page was open. */
  readonly deletions: number;
  /** The current time on the node's clock, with a resolution of one second. */
  readonly nowMs: number;
}

/**
 * The topic page polls a topic's statistics, and normally refetches its newest messages only when the
 * statistics change. It also refetches them once in this many polls, because a message can expire without
 * affecting the statistics.
 */
const POLLS_BETWEEN_READS = 10;

/**
 * Returns a function that polls a topic's statistics and latest messages. For an unchanged topic, a poll is
 * usually one small request.
 */
export function watcherOf(name: string, withPublisher = false): () => Promise<TopicSnapshot> {
  const pages = pagesOf(name, withPublisher);
  const stampOf = (info?: RatedTopic): string => `${info?.createdAt} ${info?.newestId} ${info?.messages}`;
  let sight: TopicSnapshot = {
    info: undefined,
    current: undefined,
    previous: undefined,
    retained: undefined,
    deletions: 0,
    nowMs: 0,
  };
  let looks = 0;
  // Reuse the existing object for a message that is already loaded, so that it is not formatted and compared
  // again.
  const known = (message?: Stored): Stored | undefined =>
    [sight.current, sight.previous, sight.retained].find((old) => old?.id === message?.id) ?? message;
  return async () => {
    // Find the topic by listing the topics that start with its name. Requesting it directly would return 404
    // if it does not exist, and the browser would log that error on every poll.
    const query = queryOf({ prefix: name, limit: 1, consistency: "local" });
    const response = await request("GET", `topics?${query}`);
    const nowMs = nowMsOf(response);
    const { topics }: { topics: RatedTopic[] } = await response.json();
    const info = topics.find((one) => one.name === name);
    looks += 1;
    if (stampOf(info) === stampOf(sight.info) && (info === undefined || looks % POLLS_BETWEEN_READS !== 0)) {
      sight = { ...sight, info, nowMs };
      return sight;
    }
    const { last, current, previous } = await latestMessages(pages);
    const [retained] =
      last?.retain === true
        ? [last].filter(({ payload }) => payload !== "")
        : (await pages("retained", { limit: 1, consistency: "local" })).messages;
    const wasDeleted = sight.info !== undefined && sight.info.createdAt !== info?.createdAt;
    sight = {
      info,
      nowMs,
      current: known(current ?? retained),
      previous: known(previous),
      retained: known(retained),
      deletions: sight.deletions + (wasDeleted ? 1 : 0),
    };
    return sight;
  };
}
