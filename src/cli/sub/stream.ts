/**
 * Subscribes to stored topics over SSE, using the parser and reconnect loop of `@jangada/client` with the
 * CLI's HTTP transport.
 */

import { StringDecoder } from "node:string_decoder";
import type { MessageRecord } from "../../../clients/js/src/messages/message.ts";
import type { Query } from "../../../clients/js/src/requests/address.ts";
import { resuming } from "../../../clients/js/src/streams/follow.ts";
import {
  POSITION_HEADER,
  SILENCE_MS_MAX,
  STREAM_ENDED_STATUS,
  STREAM_TYPES,
  startOf,
  streamParser,
} from "../../../clients/js/src/streams/read-stream.ts";
import {
  type Cursor,
  cursorOf,
  type Gap,
  positionIn,
  type StreamItem,
} from "../../../clients/js/src/streams/stream-item.ts";
import {
  NO_LONGER_KEPT,
  type StreamOptions,
  streamQuery,
} from "../../../clients/js/src/streams/stream-options.ts";
import { note, oneLine } from "../base/output.ts";
import { open, topicPath } from "../remote/http.ts";
import { isWorthRetrying, retryWaitMs } from "../remote/http-failure.ts";

/** A message to print. The fields are optional because a `$SYS` message has no id or offset. */
export type PrintedRecord = Partial<MessageRecord>;

export interface SubscriptionHandlers {
  /** Aborting this signal ends the subscription without an error. */
  readonly signal: AbortSignal;
  /**
   * Called for each message. The next message is delivered after the returned promise resolves. Resolving
   * with "end" ends the subscription instead.
   */
  readonly onMessage: (record: PrintedRecord) => Promise<"go on" | "end">;
  /**
   * Called when the connection is lost, before reconnecting. `lossless` is true if there is an event id to
   * resume from, so that no message is missed.
   */
  readonly onDrop: (reason: string, lossless: boolean) => void;
}

export interface StreamRoute {
  readonly base: URL;
  readonly path: string;
  readonly query: Query;
}

export interface FollowStreamOptions {
  readonly from: string | undefined;
  readonly retained: boolean;
  readonly more: StreamOptions;
}

/**
 * Subscribes over SSE and passes each message to `onMessage`, reconnecting as needed. Returns when
 * `onMessage` says "end", `signal` is aborted, a requested end-of-stream message arrives, or the only
 * subscribed topic is deleted. Throws `ClientFailure` on an error that is not retryable.
 */
export async function followStream(
  route: StreamRoute,
  asked: FollowStreamOptions,
  { signal, onMessage, onDrop }: SubscriptionHandlers,
): Promise<void> {
  const { from } = asked;
  let hasResponded = false;
  let lossless = from !== undefined;
  const items = resuming(
    cursorOf(from),
    { retained: asked.retained, signal },
    {
      connect: async (cursor, retained) => connection(route, { ...asked, retained }, cursor, signal),
      onOpen() {
        hasResponded = true;
      },
      onLost(attempt, failure) {
        if (failure !== undefined && !isWorthRetrying(failure, hasResponded)) throw failure;
        const reason = failure?.code === "no_answer" ? "the node has gone silent" : failure?.message;
        onDrop(reason ?? "the node ended the stream", lossless);
        return retryWaitMs(attempt + 1, failure?.retryAfterMs);
      },
    },
  );
  for await (const item of items) {
    lossless ||= item.id !== undefined;
    if (item.kind === "message" && (await onMessage(item.record)) === "end") return;
    if (item.kind === "gap") noteGap(item.gap);
    if (item.kind === "deleted") note("the topic was deleted");
  }
}

/**
 * Returns the HTTP path and query for subscribing to `filters` over SSE. A single filter uses
 * `/topics/NAME/stream`, which ends if that topic is deleted. Several filters use `/stream`. Messages are
 * requested as JSON, which preserves binary payloads and event ids.
 */
export function streamRoute(base: URL, filters: readonly string[]): StreamRoute {
  const [only] = filters;
  return only !== undefined && filters.length === 1
    ? { base, path: topicPath(only, "/stream"), query: { format: "json" } }
    : { base, path: "stream", query: { format: "json", topic: filters } };
}

async function* connection(
  route: StreamRoute,
  { from, retained, more }: FollowStreamOptions,
  cursor: Cursor,
  signal: AbortSignal,
): AsyncGenerator<StreamItem> {
  // Send the `Last-Event-ID` header only to resume from an id that the node has sent. The user's `--from`
  // value goes in the query instead, because it may contain characters that are invalid in a header.
  const isResumed = typeof cursor === "object" && cursor.after !== from;
  const headers = { accept: STREAM_TYPES, ...(isResumed && { "last-event-id": cursor.after }) };
  const query = { retained, from: isResumed ? undefined : from, ...streamQuery(more, cursor === "live") };
  // Give the HTTP request its own abort controller, so that it is closed whenever this generator ends, even
  // if the response body was never read.
  const over = new AbortController();
  const end = (): void => over.abort();
  signal.addEventListener("abort", end);
  try {
    const { head, body } = await open(route.base, {
      method: "GET",
      path: route.path,
      query: { ...route.query, ...query },
      headers,
      signal: over.signal,
      responseMsMax: SILENCE_MS_MAX,
    });
    if (head.statusCode === STREAM_ENDED_STATUS) return yield { kind: "end" };
    yield {
      kind: "open",
      id: startOf({ retained }, cursor, head.headers[POSITION_HEADER]?.toString()),
    };
    const itemsIn = streamParser(retained);
    const decoder = new StringDecoder();
    for await (const chunk of body) yield* itemsIn(decoder.write(chunk));
  } finally {
    signal.removeEventListener("abort", end);
    end();
  }
}

export function noteGap(gap: Gap): void {
  note(`gap: ${gapCause(gap)}: ${oneLine(JSON.stringify(gap))}`);
}

/**
 * Returns the text that tells the user why a subscription has missed messages. Usually, retention has deleted
 * them. But if the stream has jumped backwards, say from message 100 (`after`) to 80 (`resumedAt`), the
 * cluster has been reset to an older state, such as a backup.
 */
function gapCause({ after, resumedAt, nothingLeft }: Gap): string {
  if (nothingLeft) return NO_LONGER_KEPT;
  return positionIn(resumedAt) < positionIn(after)
    ? "the cluster was restored or recovered to an earlier state, and has lost later messages"
    : "retention removed messages before they could be shown";
}
