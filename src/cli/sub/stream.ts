/** Follows stored topics with the parser and the resume loop of `@jangada/client`, over the command line's own requests. */

import { StringDecoder } from "node:string_decoder";
import type { Query } from "../../../clients/js/src/address.js";
import { resuming } from "../../../clients/js/src/follow.js";
import type { MessageRecord } from "../../../clients/js/src/message.js";
import {
  NOTHING_FOLLOWS,
  POSITION_HEADER,
  SILENCE_MS_MAX,
  STREAM_TYPES,
  startOf,
  streamParser,
  ticketFailure,
} from "../../../clients/js/src/read-stream.js";
import {
  type Cursor,
  cursorOf,
  type Gap,
  positionIn,
  type StreamItem,
} from "../../../clients/js/src/stream-item.js";
import {
  APPLIED_HEADER,
  checkApplied,
  NO_LONGER_KEPT,
  type StreamOptions,
  streamQuery,
} from "../../../clients/js/src/stream-options.js";
import { note, oneLine } from "../base/output.js";
import { open, topicPath } from "../remote/http.js";
import { isWorthRetrying, retryWaitMs } from "../remote/http-failure.js";

/** A `$SYS` message has no id and no offset. */
export type PrintedRecord = Partial<MessageRecord>;

export interface Subscriber {
  /** Aborting ends the subscription without an error. */
  readonly signal: AbortSignal;
  /** The next message waits for the promise. "end" ends the subscription. */
  readonly onMessage: (record: PrintedRecord) => Promise<"go on" | "end">;
  /** The connection is gone and will be made again. `lossless`: nothing is missed, since there is an id to resume from. */
  readonly onDrop: (reason: string, lossless: boolean) => void;
}

export interface StreamRoute {
  readonly base: URL;
  readonly path: string;
  readonly query: Query;
}

export interface Asked {
  readonly from: string | undefined;
  readonly retained: boolean;
  readonly more: StreamOptions;
}

/**
 * Runs until the subscriber ends it, `until` is reached or its only topic is deleted. Throws `ClientFailure`
 * when the node refuses for good.
 */
export async function followStream(
  route: StreamRoute,
  asked: Asked,
  { signal, onMessage, onDrop }: Subscriber,
): Promise<void> {
  const { from } = asked;
  let hasAnswered = false;
  let lossless = from !== undefined;
  const items = resuming(
    cursorOf(from),
    { retained: asked.retained, signal },
    {
      connect: async (cursor, retained) => connection(route, { ...asked, retained }, cursor, signal),
      onOpen() {
        hasAnswered = true;
      },
      onLost(attempt, failure) {
        // Behind a proxy, during an upgrade, the next node may be a new one again.
        const isOneOld = hasAnswered && failure?.code === "unsupported";
        if (failure !== undefined && !isOneOld && !isWorthRetrying(failure, hasAnswered)) throw failure;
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

/** One filter has a stream of its own, which ends when its topic is deleted; records keep every byte and the id. */
export function streamRoute(base: URL, filters: readonly string[]): StreamRoute {
  const [only] = filters;
  return only !== undefined && filters.length === 1
    ? { base, path: topicPath(only, "/stream"), query: { format: "json" } }
    : { base, path: "stream", query: { format: "json", topic: filters } };
}

async function* connection(
  route: StreamRoute,
  { from, retained, more }: Asked,
  cursor: Cursor,
  signal: AbortSignal,
): AsyncGenerator<StreamItem> {
  // The user's text goes in the query, since a header cannot carry every character.
  const isResumed = typeof cursor === "object" && cursor.after !== from;
  const headers = { accept: STREAM_TYPES, ...(isResumed && { "last-event-id": cursor.after }) };
  const query = { retained, from: isResumed ? undefined : from, ...streamQuery(more, cursor === "live") };
  // Ends the request also when its body is never read.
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
      answerMsMax: SILENCE_MS_MAX,
    }).catch((failure: unknown) => {
      throw "ticket" in route.query ? ticketFailure(failure) : failure;
    });
    if (head.statusCode === NOTHING_FOLLOWS) return yield { kind: "end" };
    checkApplied(query, head.headers[APPLIED_HEADER]?.toString());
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

/** Only a restore or a recovery makes a stream resume before the reader's position. */
function gapCause({ after, resumedAt, nothingLeft }: Gap): string {
  if (nothingLeft) return NO_LONGER_KEPT;
  return positionIn(resumedAt) < positionIn(after)
    ? "the cluster was restored or recovered to an earlier state, and has lost later messages"
    : "retention removed messages before they could be shown";
}
