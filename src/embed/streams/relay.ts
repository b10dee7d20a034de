/**
 * Subscribes to the broker on behalf of one SSE client. It decides at which message the stream starts, and
 * forwards messages only as fast as the client reads them.
 */
import { type Jangada, JangadaError, type OnInvalid, type TopicMessage } from "jangada";
import { appEventText, eventText, recordEvent } from "./events.js";
import { isJangadaError } from "./failures.js";
import type { EventStreamOutlet } from "./outlet.js";
import { SECRET_TOPIC, type SignedIds } from "./signed-ids.js";
import type { StreamOptions } from "./types.js";

/**
 * The event id, before signing, of the last SSE event of a finished stream. A browser reconnects
 * automatically and sends this id as `Last-Event-ID`, which tells the server that nothing is left to send.
 */
export const ENDED = "end";
/**
 * Suffixes that can be appended to an SSE event id, to record what the subscriber has yet to receive. A
 * subscription that starts from `ID~retained` still needs the retained messages. One that starts from
 * `ID~open` still needs the publisher's end-of-stream message.
 */
const RETAINED_TO_COME = "~retained";
const END_TO_COME = "~open";

export interface RelayParts {
  readonly client: Jangada;
  readonly outlet: EventStreamOutlet;
  readonly ids: SignedIds;
  readonly note: (level: "warn" | "error", facts: Record<string, unknown>, text: string) => void;
  readonly filters: readonly string[];
  readonly options: StreamOptions;
  /**
   * The id of the broker's newest message at the start of this SSE request. By default, the client receives
   * the messages after it.
   */
  readonly newest: string;
  readonly onAway: (reason: string) => void;
}

/**
 * Streams messages to a client, resuming after its last event id `lastId` if that is valid. Throws if the
 * broker rejects the subscription.
 */
export async function relay(parts: RelayParts, lastId: string | undefined): Promise<void> {
  const { ids, options } = parts;
  const cursor = lastId === undefined ? undefined : ids.cursorOf(lastId);
  let isUnknown = lastId !== undefined && cursor === undefined;
  if (cursor !== undefined && positionOf(cursor) >= positionOf(options.from ?? "")) {
    try {
      return await follow(parts, cursor, "");
    } catch (failure) {
      if (!isJangadaError(failure, "invalid_cursor")) throw failure;
      isUnknown = true;
    }
  }
  const gap = isUnknown ? eventText("gap", JSON.stringify({ reason: "unknown_id" })) : "";
  const first = (options.first ?? []).map((event) => appEventText(event)).join("");
  const suffixes = (options.retained ? RETAINED_TO_COME : "") + (options.until ? END_TO_COME : "");
  await follow(parts, (await startOf(parts)) + suffixes, gap + first);
}

/**
 * Returns the message sequence number at the start of an event id, so that two ids can be compared. Returns 0
 * for the keyword `earliest`.
 */
function positionOf(cursor: string): number {
  return Number.parseInt(cursor, 10) || 0;
}

async function startOf({ client, outlet, filters, options, newest }: RelayParts): Promise<string> {
  const { from, last, since } = options;
  const wantsHistory = (last ?? since) !== undefined && filters.length > 0;
  // Choose where the SSE stream starts, with the same precedence as the broker's own SSE API:
  // 1. After the event id in `from`.
  // 2. At the recent history requested with `last` (a message count) or `since` (a time).
  // 3. At the oldest message, if `from` is "earliest".
  if (from !== undefined && !(wantsHistory && from === "earliest")) return from;
  if (!wantsHistory) return newest;
  const historyStart = await client.position(filters, { last, since, signal: outlet.signal });
  return positionOf(historyStart) < positionOf(newest) ? historyStart : newest;
}

/**
 * Subscribes to the broker from the event id `start`, and forwards the messages to the SSE client. `opening`
 * is SSE text to send before them. Nothing is written until the broker has responded, so that a rejected
 * subscription can still get an HTTP error status.
 */
async function follow(parts: RelayParts, start: string, opening: string): Promise<void> {
  const { client, outlet, ids, filters, options } = parts;
  const { until, presence, info, grace, schema } = options;
  const onInvalid: OnInvalid = (err, { topic }) => {
    if (topic !== SECRET_TOPIC)
      parts.note("warn", { err, topic }, "a stream leaves out a message that does not fit its schema");
  };
  // Reject a malformed starting event id. It may be untrusted input, for example if the app passes a query
  // parameter as the stream's `from` option.
  if (!/^[\w~-]+$/.test(start))
    throw new JangadaError("invalid_cursor", "from is neither earliest nor an event id", { status: 400 });
  let id = ids.idOf(start);
  // Send the browser an event id at once, so that it can resume from here if it disconnects before the first
  // message. Firefox and WebKit ignore an id that is not part of an event, so it goes in an empty event named
  // `position`.
  let unsent = opening + eventText("position", "", id);
  const write = (text: string): void => {
    outlet.write(unsent + text);
    unsent = "";
  };
  const messages = client.subscribe(filters, {
    ...{ until, presence, info, grace },
    ...(schema && { schema, onInvalid }),
    from: start,
    retained: start.includes(RETAINED_TO_COME),
    signal: outlet.signal,
    onConnection(connection) {
      if (connection.state === "lost") parts.onAway(connection.reason);
      write("");
    },
    onGap: ({ nothingLeft }) =>
      write(eventText("gap", JSON.stringify({ reason: "retention", nothingLeft }), id)),
  });
  for await (const message of messages) {
    if (!message.isRetained) id = ids.idOf(message.id);
    write(await textOf(parts, message, id));
    await outlet.waitForDrain();
  }
  // Check that the broker client is still open: this already-aborted subscription throws if the client is
  // closed, and otherwise does nothing. Closing the client also ends the loop above. In that case, the
  // browser must not be told that the stream is finished.
  await client.subscribe(filters, { signal: AbortSignal.abort() });
  write(until ? eventText("end", "{}", ids.idOf(ENDED)) : eventText("deleted", "{}", id));
}

/**
 * Encodes a message as an SSE event, or returns "" to skip it. If the app's `toEvent` callback throws, the
 * error is logged and the message is skipped. Ending the stream instead would make the browser reconnect and
 * fail on the same message forever.
 */
async function textOf({ options, note }: RelayParts, message: TopicMessage, id: string): Promise<string> {
  const { toEvent = recordEvent, since } = options;
  if (message.topic === SECRET_TOPIC) return "";
  if (!message.isRetained && message.publishedAt.getTime() < fixedTimeOf(since)) return "";
  try {
    const event = await toEvent(message);
    return event === undefined || event === null ? "" : appEventText(event, id);
  } catch (err) {
    note(
      "error",
      { err, topic: message.topic, id: message.id },
      "a stream leaves out a message on which toEvent failed",
    );
    return "";
  }
}

/**
 * Converts an SSE stream's `since` option to Unix milliseconds. The caller skips messages published before
 * that time. A relative value such as `10m` only sets where the stream starts, so it gives `NaN`, with which
 * no message is skipped.
 */
function fixedTimeOf(since: StreamOptions["since"]): number {
  return typeof since === "string" && /^\d{4}-/.test(since) ? Date.parse(since) : Number(since);
}
