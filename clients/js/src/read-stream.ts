/** One connection to a node's event stream (WHATWG HTML, 9.2), read at the consumer's pace. */
import { createParser, type EventSourceMessage, type ParseError } from "eventsource-parser";
import type { Credentials } from "./credentials.js";
import { JangadaError } from "./errors.js";
import { Exchange, type Request } from "./exchange.js";
import { checkedRecord, objectIn } from "./message.js";
import { page } from "./page.js";
import { type Cursor, RETAINED_PENDING, type StreamItem } from "./stream-item.js";
import {
  APPLIED_HEADER,
  checkApplied,
  type StreamOptions,
  streamQuery,
  unsupported,
} from "./stream-options.js";

export interface StreamRequest {
  /** Topics, or filters with `+` and `#`. */
  readonly filters: readonly string[];
  /** Whether matching retained messages come first. */
  readonly retained: boolean;
  readonly more?: StreamOptions;
  /** Whether items of the kind `place` come too. */
  readonly tellsPlaces?: boolean;
  readonly credentials: Credentials;
  readonly signal: AbortSignal | undefined;
}

/** For `Accept`. A node reports temporary refusals only to clients that accept the second type, unlike EventSource. */
export const STREAM_TYPES = "text/event-stream, application/problem+json";
/**
 * Lets a node end a stream with a presence now and then, to see whether the reader is still there. Only pages ask for that: a
 * program that works on one message for long would come back too late.
 */
const RENEWED_STREAM_TYPES = "text/event-stream;renew=true, application/problem+json";
/** A node announces a renewal by this `retry:`. */
const RENEWAL_RETRY_MS = 250;
/** Has the newest event id at the time that the stream opens; with `last` or `since`, the id after which it begins. */
export const POSITION_HEADER = "jangada-position";
/** The status for a stream that starts after its end. */
export const NOTHING_FOLLOWS = 204;
/** A node sends a comment every 15 s; three missed ones mean that the connection is dead. */
export const SILENCE_MS_MAX = 45_000;
/** The largest payload there can be, escaped as JSON in the worst way. */
const EVENT_LENGTH_MAX = 64 * 1024 * 1024;

/** Ends when the node ends the stream, or the consumer does. Throws `JangadaError`. */
export async function* readStream(
  node: URL,
  request: StreamRequest,
  cursor: Cursor,
): AsyncGenerator<StreamItem, void, void> {
  const asked = httpRequest(request, cursor);
  const exchange = new Exchange(node, asked);
  try {
    const response = await exchange.begin().catch((failure: unknown) => {
      throw request.credentials.isTicket ? ticketFailure(failure) : failure;
    });
    if (response.status === NOTHING_FOLLOWS) return yield { kind: "end" };
    checkApplied(asked.query ?? {}, response.headers.get(APPLIED_HEADER));
    const newest = response.headers.get(POSITION_HEADER) ?? undefined;
    yield { kind: "open", id: startOf(request, cursor, newest) };
    const itemsIn = streamParser(request.tellsPlaces);
    for await (const part of exchange.textOf(response, SILENCE_MS_MAX)) yield* itemsIn(part);
  } finally {
    exchange.end();
  }
}

/** An older node does not see the ticket, and asks for filters instead. */
export function ticketFailure(failure: unknown): unknown {
  const isOld = failure instanceof JangadaError && failure.message.includes("?topic= is missing");
  return isOld ? unsupported("tickets") : failure;
}

/** An id that ends its block, and so belongs to no event. */
const PLACE = /\nid: ([^\n]+)\n\n$/;
const PLACE_LENGTH_MAX = 200;

/** A function that takes a stream's text piece by piece, and gives the items that each completes. It throws `bad_answer`. */
export function streamParser(tellsPlaces = false): (text: string) => StreamItem[] {
  const ready: StreamItem[] = [];
  const parser = createParser({
    maxBufferSize: EVENT_LENGTH_MAX,
    onError: refuseEndless,
    // The opening comment is empty. Later ones mean that the node has nothing to send, retained messages
    // included.
    onComment: (upTo) => {
      if (upTo !== "") ready.push({ kind: "idle", upTo });
    },
    onRetry: (retryMs) => {
      if (retryMs === RENEWAL_RETRY_MS) ready.push({ kind: "renewal" });
    },
    onEvent: (event) => ready.push(...itemsOf(event)),
  });
  // The parser does not report such an id.
  let recent = "\n";
  const feedLine = (line: string): void => {
    parser.feed(line);
    recent = (recent + line).slice(-PLACE_LENGTH_MAX);
    const id = line === "\n" ? PLACE.exec(recent)?.[1] : undefined;
    if (id !== undefined) ready.push({ kind: "place", id });
  };
  return (text) => {
    if (tellsPlaces) for (const line of text.match(/[^\n]*\n|[^\n]+/g) ?? []) feedLine(line);
    else parser.feed(text);
    return ready.splice(0);
  };
}

/** The cursor is in the query: a header would cost a CORS preflight for every cross-origin connection. */
function httpRequest(
  { filters, retained, more = {}, credentials, signal }: StreamRequest,
  cursor: Cursor,
): Request {
  const from = typeof cursor === "object" ? cursor.after : cursor === "earliest" ? cursor : undefined;
  return {
    method: "GET",
    path: "stream",
    query: { topic: filters, format: "json", retained, from, ...streamQuery(more, cursor === "live") },
    headers: { accept: page.location === undefined ? STREAM_TYPES : RENEWED_STREAM_TYPES },
    credentials,
    signal,
  };
}

/**
 * A node announces where a live stream begins, so that a stream lost before its first event can resume there.
 */
export function startOf(
  { retained }: Pick<StreamRequest, "retained">,
  cursor: Cursor,
  newest: string | undefined,
): string | undefined {
  if (cursor === "live") return newest === undefined || !retained ? newest : `${newest}${RETAINED_PENDING}`;
  return cursor === "earliest" ? undefined : cursor.after;
}

function itemsOf({ event = "message", id, data }: EventSourceMessage): StreamItem[] {
  switch (event) {
    case "message":
      return [{ kind: "message", id, record: checkedRecord(objectIn(data)) }];
    case "gap": {
      const { after, resumedAt, nothingLeft } = objectIn(data);
      const gap = {
        after: String(after),
        resumedAt: String(resumedAt),
        ...(nothingLeft === true && { nothingLeft }),
      };
      return [{ kind: "gap", id, gap }];
    }
    case "deleted":
    case "end":
      return [{ kind: event }];
    default:
      // Unknown events from a newer node are ignored, as EventSource does.
      return [];
  }
}

function refuseEndless({ type }: ParseError): void {
  if (type === "max-buffer-size-exceeded") throw new JangadaError("bad_answer", "an event does not end");
}
