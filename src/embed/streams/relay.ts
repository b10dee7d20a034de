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
 * The cursor in the id of the `end` event. It identifies a reconnecting client whose stream has already
 * finished.
 */
export const ENDED = "end";
/**
 * The cursor suffixes that tell a node that the subscriber still expects the retained messages, or the end of
 * the stream.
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
   * The id of the newest message just before the app's `choose` callback ran. The stream starts there by
   * default.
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

/** Returns the stream position with which an event id begins, or 0 for `earliest`. */
function positionOf(cursor: string): number {
  return Number.parseInt(cursor, 10) || 0;
}

async function startOf({ client, outlet, filters, options, newest }: RelayParts): Promise<string> {
  const { from, last, since } = options;
  const wantsHistory = (last ?? since) !== undefined && filters.length > 0;
  // Use the same precedence as a node: an event id in `from`, then `last` or `since`, then `earliest`.
  if (from !== undefined && !(wantsHistory && from === "earliest")) return from;
  if (!wantsHistory) return newest;
  const historyStart = await client.position(filters, { last, since, signal: outlet.signal });
  return positionOf(historyStart) < positionOf(newest) ? historyStart : newest;
}

/**
 * Subscribes from the cursor `start`, and writes `opening` and then the messages to the client. Nothing is
 * written until a node has responded, so that a rejection can still become the HTTP status.
 */
async function follow(parts: RelayParts, start: string, opening: string): Promise<void> {
  const { client, outlet, ids, filters, options } = parts;
  const { until, presence, info, grace, schema } = options;
  const onInvalid: OnInvalid = (err, { topic }) => {
    if (topic !== SECRET_TOPIC)
      parts.note("warn", { err, topic }, "a stream leaves out a message that does not fit its schema");
  };
  // Validate the cursor, because the app may have copied `from` from an untrusted request.
  if (!/^[\w~-]+$/.test(start))
    throw new JangadaError("invalid_cursor", "from is neither earliest nor an event id", { status: 400 });
  let id = ids.idOf(start);
  // Send the initial id in a `position` event, because Firefox and WebKit ignore an id without an event.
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
  // Throw if the Jangada client was closed. That also ends the loop above, but must not be reported to the
  // subscriber as the end of the stream.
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
 * Returns `since` as a timestamp if it is an absolute time. Returns `NaN` for a relative time, which applies
 * only to the stream's start position.
 */
function fixedTimeOf(since: StreamOptions["since"]): number {
  return typeof since === "string" && /^\d{4}-/.test(since) ? Date.parse(since) : Number(since);
}
