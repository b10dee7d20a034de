/**
 * Relays a subscription to one SSE client: determines the start position, and forwards messages with
 * backpressure.
 */
import { type Jangada, JangadaError, type OnInvalid, type TopicMessage } from "jangada";
import { appEventText, eventText, recordEvent } from "./events.js";
import { isJangadaError } from "./failures.js";
import type { EventStreamOutlet } from "./outlet.js";
import { SECRET_TOPIC, type SignedIds } from "./signed-ids.js";
import type { StreamOptions } from "./types.js";

/**
 * The value that replaces a message id in the id of the final `end` SSE event. A browser sends it back when
 * it reconnects, which tells the server that the stream has already finished.
 */
export const ENDED = "end";
/**
 * Suffixes for the event id at which a subscription starts. `~retained` tells the broker that the subscriber
 * has yet to receive the retained messages. `~open` says that it is still waiting for an end-of-stream
 * message.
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
   * The id of the broker's newest message, read just before the app selected the topics for this SSE request.
   * By default, the client receives the messages after it.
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
  // Choose where the stream starts, as the broker's own SSE API does. An event id in `from` overrides `last`
  // and `since`, which in turn override `from: "earliest"`.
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
  // Validate the event id at which the stream starts, because the app may have copied it from an untrusted
  // request into its `from` option.
  if (!/^[\w~-]+$/.test(start))
    throw new JangadaError("invalid_cursor", "from is neither earliest nor an event id", { status: 400 });
  let id = ids.idOf(start);
  // Tell the browser the event id to resume from, even before any message arrives. The id goes in an empty
  // `position` event, because Firefox and WebKit ignore an id without an event.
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
  // This already aborted subscription does nothing, except throw if the app has closed its Jangada client.
  // Closing the client also ends the message loop, but the browser must not be told that its stream is
  // finished.
  await client.subscribe(filters, { signal: AbortSignal.abort() });
  write(until ? eventText("end", "{}", ids.idOf(ENDED)) : eventText("deleted", "{}", id));
}

/**
 * Encodes a message as an SSE event, or returns "" to skip it. If `toEvent` throws, the message is skipped,
 * because ending the stream would hit the same message on every reconnect.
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
 * Converts a stream's `since` option to the Unix time in milliseconds before which messages are skipped.
 * Returns `NaN` for a relative time such as `10m`, which only decides where the stream starts.
 */
function fixedTimeOf(since: StreamOptions["since"]): number {
  return typeof since === "string" && /^\d{4}-/.test(since) ? Date.parse(since) : Number(since);
}
