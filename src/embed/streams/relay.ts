/** One reader's stream: finds where it begins, and passes a subscription on to it at the reader's pace. */
import { type Jangada, JangadaError, type OnInvalid, type TopicMessage } from "jangada";
import { appEventText, eventText, recordEvent } from "./events.js";
import { isJangadaError } from "./failures.js";
import type { Outlet } from "./outlet.js";
import { SECRET_TOPIC, type SignedIds } from "./signed-ids.js";
import type { StreamOptions } from "./types.js";

/** The cursor of a reader that has had the end of its stream. */
export const ENDED = "end";
/** The suffixes by which a node's cursor says that retained messages, or the end, are still to come. */
const RETAINED_TO_COME = "~retained";
const END_TO_COME = "~open";

export interface RelayParts {
  readonly client: Jangada;
  readonly outlet: Outlet;
  readonly ids: SignedIds;
  readonly note: (level: "warn" | "error", facts: Record<string, unknown>, text: string) => void;
  readonly filters: readonly string[];
  readonly options: StreamOptions;
  /** The id of the newest message before the route began. */
  readonly newest: string;
  readonly onAway: (reason: string) => void;
}

/** `lastId` is the reader's. Throws what the broker refuses. */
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

/** An event id begins with its position. `earliest` is 0. */
function positionOf(cursor: string): number {
  return Number.parseInt(cursor, 10) || 0;
}

async function startOf({ client, outlet, filters, options, newest }: RelayParts): Promise<string> {
  const { from, last, since } = options;
  const isPast = (last ?? since) !== undefined && filters.length > 0;
  // As at a node, an id is stronger than the past, and the past is stronger than `earliest`.
  if (from !== undefined && !(isPast && from === "earliest")) return from;
  if (!isPast) return newest;
  const past = await client.position(filters, { last, since, signal: outlet.signal });
  return positionOf(past) < positionOf(newest) ? past : newest;
}

/** Nothing is written before a node has answered, so that its refusal can still become the status. */
async function follow(parts: RelayParts, start: string, opening: string): Promise<void> {
  const { client, outlet, ids, filters, options } = parts;
  const { until, presence, info, grace, schema } = options;
  const onInvalid: OnInvalid = (err, { topic }) => {
    if (topic !== SECRET_TOPIC)
      parts.note("warn", { err, topic }, "a stream leaves out a message that does not fit its schema");
  };
  // A route may have taken its `from` out of the request.
  if (!/^[\w~-]+$/.test(start))
    throw new JangadaError("invalid_cursor", "from is neither earliest nor an event id", { status: 400 });
  let id = ids.idOf(start);
  // Firefox and WebKit ignore an id that comes without an event.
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
    await outlet.room();
  }
  // A loop also ends when its client is closed, and the reader must not take that for an end. This throws then.
  await client.subscribe(filters, { signal: AbortSignal.abort() });
  write(until ? eventText("end", "{}", ids.idOf(ENDED)) : eventText("deleted", "{}", id));
}

/** Empty for a message that is left out. One that `toEvent` cannot read must not end the stream, which would meet it again and again. */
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

/** `NaN` for a time ago, which holds only for the start of a stream. */
function fixedTimeOf(since: StreamOptions["since"]): number {
  return typeof since === "string" && /^\d{4}-/.test(since) ? Date.parse(since) : Number(since);
}
