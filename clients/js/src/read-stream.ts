/** One connection to one node's stream (WHATWG HTML, 9.2), read as fast as what it tells is taken. */
import { createParser, type EventSourceMessage, type ParseError } from "eventsource-parser";
import type { Credentials } from "./credentials.js";
import { JangadaError } from "./errors.js";
import { Exchange, type Request } from "./exchange.js";
import { checkedRecord, objectIn } from "./message.js";
import type { Cursor, StreamItem } from "./stream-item.js";

/** What is read. */
export interface StreamRequest {
  /** Topics, or filters with `+` and `#`. */
  readonly filters: readonly string[];
  /** Whether matching retained messages come first. */
  readonly retained: boolean;
  readonly credentials: Credentials;
  /** Ends it. */
  readonly signal: AbortSignal | undefined;
}

/** A node sends a comment every 15 s: after three of them missing it is not there any more. */
const SILENCE_MS_MAX = 45_000;
/** The largest payload there can be, escaped as JSON in the worst way. */
const EVENT_LENGTH_MAX = 64 * 1024 * 1024;

/** Ends when the node ends the stream, or the consumer does. Throws `JangadaError`. */
export async function* readStream(
  node: URL,
  request: StreamRequest,
  cursor: Cursor,
): AsyncGenerator<StreamItem, void, void> {
  const exchange = new Exchange(node, httpRequest(request, cursor));
  const ready: StreamItem[] = [];
  const parser = createParser({
    maxBufferSize: EVENT_LENGTH_MAX,
    onError: refuseEndless,
    // The first one opens the stream and is empty; others come when there is nothing to send, retained messages neither.
    onComment: (upTo) => {
      if (upTo !== "") ready.push({ kind: "idle", upTo });
    },
    onEvent: (event) => ready.push(...itemsOf(event)),
  });
  try {
    const response = await exchange.begin();
    const newest = response.headers.get("jangada-position") ?? undefined;
    yield { kind: "open", id: startOf(request, cursor, newest) };
    for await (const part of exchange.textOf(response, SILENCE_MS_MAX)) {
      parser.feed(part);
      yield* ready.splice(0);
    }
  } finally {
    exchange.end();
  }
}

/** The cursor stands in the query: a header would make browsers ask for leave first, at every connection to another origin. */
function httpRequest({ filters, retained, credentials, signal }: StreamRequest, cursor: Cursor): Request {
  const from = typeof cursor === "object" ? cursor.after : cursor === "earliest" ? cursor : undefined;
  return {
    method: "GET",
    path: "stream",
    query: { topic: filters, format: "json", retained, from },
    // The second for refusals that may pass: who takes events alone, as an EventSource does, is not told of them.
    headers: { accept: "text/event-stream, application/problem+json" },
    credentials,
    signal,
  };
}

/** As nodes mark the id of a place whose retained messages are still to come: those published behind it come in the stream, and not twice. */
const STILL_TO_COME = "~retained";

/** A live stream begins at the newest message that its node has, and says so: one that is lost before its first event resumes there. */
function startOf(
  { retained }: StreamRequest,
  cursor: Cursor,
  newest: string | undefined,
): string | undefined {
  if (cursor === "live") return newest === undefined || !retained ? newest : `${newest}${STILL_TO_COME}`;
  return cursor === "earliest" ? undefined : cursor.after;
}

function itemsOf({ event = "message", id, data }: EventSourceMessage): StreamItem[] {
  switch (event) {
    case "message":
      return [{ kind: "message", id, record: checkedRecord(objectIn(data)) }];
    case "gap": {
      const { after, resumedAt } = objectIn(data);
      return [{ kind: "gap", id, gap: { after: String(after), resumedAt: String(resumedAt) } }];
    }
    case "deleted":
      return [{ kind: "deleted" }];
    default:
      // Of a newer node: readers ignore the events that they do not know, as EventSource does.
      return [];
  }
}

function refuseEndless({ type }: ParseError): void {
  if (type === "max-buffer-size-exceeded") throw new JangadaError("bad_answer", "an event does not end");
}
