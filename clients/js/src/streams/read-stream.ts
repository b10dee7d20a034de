/**
 * Reads one Server-Sent Events connection to a node (WHATWG HTML, 9.2), with backpressure from the caller.
 */
import { page } from "../browser/page.ts";
import type { Credentials, FetchResponse } from "../credentials/credentials.ts";
import type { Query } from "../requests/address.ts";
import { Exchange, type Request } from "../requests/exchange.ts";
import { eventParser } from "./event-parser.ts";
import { itemHandlers } from "./stream-events.ts";
import { type Cursor, RETAINED_PENDING, type StreamItem } from "./stream-item.ts";
import { type StreamParameters, streamQuery } from "./stream-options.ts";

export interface StreamRequest {
  /** The topics to subscribe to, or topic filters with the wildcards `+` and `#`. */
  readonly filters: readonly string[];
  /** Whether the stream begins with the retained messages of the subscribed topics. */
  readonly retained: boolean;
  readonly more?: StreamParameters;
  /**
   * Whether to yield an event of kind `place` when the node sends an SSE `id:` line without a message. Such a
   * line tells the client the event id from which to resume.
   */
  readonly tellsPlaces?: boolean;
  readonly credentials: Credentials;
  readonly signal: AbortSignal | undefined;
}

/**
 * The `Accept` header of SSE requests. Listing `application/problem+json` asks the node to report temporary
 * failures as ordinary HTTP errors. By default the node avoids that, because the client might be a browser's
 * `EventSource`, which never reconnects after an HTTP error.
 */
export const STREAM_TYPES = "text/event-stream, application/problem+json";
/**
 * The `Accept` header of SSE requests from browsers.
 *
 * `renew=true` lets the node check that a client which it lists as online is still alive. The node
 * periodically closes the stream, and expects a prompt reconnect. Programs outside browsers do not opt in,
 * because they may be too busy processing a message to reconnect in time.
 */
const RENEWED_STREAM_TYPES = "text/event-stream;renew=true, application/problem+json";
/**
 * The SSE response header with the event id after which a new subscription starts. This is normally the
 * node's newest event id. If the request asks for past messages with `last` or `since`, it is the id just
 * before the first of them.
 */
export const POSITION_HEADER = "jangada-position";
/** The SSE response header with a hash of the topics that the stream may read. */
const SCOPE_HEADER = "jangada-scope";
/**
 * The HTTP status of a subscription with `until: "end"` that has nothing to deliver, because it starts after
 * the message that was published with `end`.
 */
export const STREAM_ENDED_STATUS = 204;
/**
 * The idle timeout of a stream. A node sends a heartbeat comment every 15 s, and three missed heartbeats mean
 * that the connection is dead.
 */
export const SILENCE_MS_MAX = 45_000;

/** Returns the `Accept` header for a subscription, which differs between browsers and other programs. */
export function acceptedStreamTypes(): string {
  return page.location === undefined ? STREAM_TYPES : RENEWED_STREAM_TYPES;
}

/**
 * Opens one stream connection and yields its items, until the node closes it or the caller stops iterating.
 * Throws `JangadaError`.
 */
export async function* readStream(
  node: URL,
  request: StreamRequest,
  cursor: Cursor,
): AsyncGenerator<StreamItem, void, void> {
  const exchange = new Exchange(node, httpRequest(request, cursor));
  try {
    const response = await exchange.begin();
    yield openingItem(request, cursor, response);
    const itemsIn = streamParser(request.tellsPlaces, request.more?.watch);
    for await (const part of exchange.textOf(response, SILENCE_MS_MAX)) yield* itemsIn(part);
  } finally {
    exchange.end();
  }
}

type Asked = Pick<StreamRequest, "retained" | "more">;

/** Returns a stream's first item. */
export function openingItem(
  request: Asked,
  cursor: Cursor,
  { status, headers }: Omit<FetchResponse, "body">,
): StreamItem {
  if (status === STREAM_ENDED_STATUS) return { kind: "end" };
  const id = request.more?.watch
    ? undefined
    : startOf(request, cursor, headers.get(POSITION_HEADER) ?? undefined);
  return { kind: "open", id, scope: headers.get(SCOPE_HEADER) ?? undefined };
}

/**
 * Returns an incremental SSE parser: a function that takes the next chunk of text and returns the events
 * completed so far. It throws `bad_answer` on a malformed event. With `tellsPlaces`, it also reports `id:`
 * lines that come without an event.
 */
export function streamParser(tellsPlaces = false, isWatch = false): (text: string) => StreamItem[] {
  const ready: StreamItem[] = [];
  const { onId, ...handlers } = itemHandlers((item) => ready.push(item), isWatch);
  const parse = eventParser(tellsPlaces ? { ...handlers, onId } : handlers);
  return (text) => {
    parse(text);
    return ready.splice(0);
  };
}

/**
 * Returns the parameters of a stream that starts at `cursor`. The start is among them, because a `Last-Event-ID`
 * header would make every cross-origin connection need a CORS preflight.
 */
export function queryOf({ retained, more = {} }: Asked, cursor: Cursor): Query {
  const start = typeof cursor === "object" ? cursor.after : cursor === "earliest" ? cursor : undefined;
  return {
    format: "json",
    retained,
    [more.watch ? "resume" : "from"]: start,
    ...streamQuery(more, cursor === "live"),
  };
}

function httpRequest(request: StreamRequest, cursor: Cursor): Request {
  const { filters, credentials, signal } = request;
  const headers = { accept: acceptedStreamTypes() };
  return withFilters(filters, { query: queryOf(request, cursor), headers, credentials, signal });
}

/** The most filters, and the most characters of them, that a node accepts in the URL of a stream. */
const URL_FILTERS_MAX = 64;
const URL_FILTERS_LENGTH_MAX = 16_000;

/** Completes a request to `/stream`. It is a GET if the filters fit in the URL, and otherwise a POST. */
export function withFilters(filters: readonly string[], request: Omit<Request, "method" | "path">): Request {
  const { length } = new URLSearchParams(
    filters.map((filter): [string, string] => ["topic", filter]),
  ).toString();
  if (filters.length <= URL_FILTERS_MAX && length <= URL_FILTERS_LENGTH_MAX)
    return { ...request, method: "GET", path: "stream", query: { topic: filters, ...request.query } };
  const headers = { ...request.headers, "content-type": "application/json" };
  return { ...request, method: "POST", path: "stream", headers, body: JSON.stringify({ topics: filters }) };
}

/**
 * Returns the event id from which to resume a newly opened subscription if it is disconnected before its
 * first event:
 * - If `cursor` is an event id, that id.
 * - For "live" (new messages only), `newest`, the node's newest id at the time of connecting. With
 *   `retained`, a suffix is added that requests the retained messages again.
 * - For "earliest", `undefined`.
 */
export function startOf(
  { retained }: Pick<StreamRequest, "retained">,
  cursor: Cursor,
  newest: string | undefined,
): string | undefined {
  if (cursor === "live") return newest === undefined || !retained ? newest : `${newest}${RETAINED_PENDING}`;
  return cursor === "earliest" ? undefined : cursor.after;
}
