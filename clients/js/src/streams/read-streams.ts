/** Reads one connection that carries several streams (`POST /streams`), and sorts its events by stream. */
import { JangadaError } from "../base/errors.ts";
import { objectIn } from "../messages/message.ts";
import { addressAt } from "../requests/address.ts";
import { Exchange, problemOf } from "../requests/exchange.ts";
import { type EventHandlers, eventParser } from "./event-parser.ts";
import {
  acceptedStreamTypes,
  openingItem,
  queryOf,
  readStream,
  SILENCE_MS_MAX,
  type StreamRequest,
} from "./read-stream.ts";
import { itemHandlers } from "./stream-events.ts";
import type { Cursor, StreamItem } from "./stream-item.ts";

export interface Part {
  readonly request: Omit<StreamRequest, "credentials" | "signal">;
  readonly cursor: Cursor;
}

/** An item of the part with this index, or its end. Without `failure`, the node has ended it normally. */
export type PartEvent = readonly [
  index: number,
  item: StreamItem | { readonly kind: "closed"; readonly failure?: unknown },
];

/** The data of the event `stream`, after which the events belong to the part with this index. */
interface Marker {
  readonly index: number;
  readonly status?: number;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
  readonly isOver?: boolean;
}

/** Yields the events of all parts as they arrive. Throws `JangadaError` if the connection as a whole fails. */
export async function* readStreams(
  node: URL,
  parts: readonly Part[],
  common: Pick<StreamRequest, "credentials" | "signal">,
): AsyncGenerator<readonly PartEvent[], void, void> {
  const [only] = parts;
  if (only !== undefined && parts.length === 1) {
    // An ordinary stream needs no CORS preflight.
    for await (const item of readStream(node, { ...only.request, ...common }, only.cursor)) yield [[0, item]];
    return yield [[0, { kind: "closed" }]];
  }
  const streams = parts.map(({ request, cursor }) => ({
    topics: request.filters,
    query: addressAt(node, "", { ...queryOf(request, cursor), format: undefined }).search.slice(1),
  }));
  const headers = { accept: acceptedStreamTypes(), "content-type": "application/json" };
  const body = JSON.stringify({ streams });
  const exchange = new Exchange(node, { ...common, method: "POST", path: "streams", headers, body });
  try {
    const response = await exchange.begin();
    if (!response.headers.get("content-type")?.startsWith("text/event-stream"))
      throw new JangadaError("bad_answer", "the response is not an event stream", {
        status: response.status,
      });
    const events: PartEvent[] = [];
    const parse = partParser(parts, (event) => events.push(event));
    for await (const text of exchange.textOf(response, SILENCE_MS_MAX)) {
      parse(text);
      yield events.splice(0);
    }
  } finally {
    exchange.end();
  }
}

function partParser(parts: readonly Part[], emit: (event: PartEvent) => void): (text: string) => void {
  const handlers = parts.map(({ request }, index) =>
    itemHandlers((item) => emit([index, item]), request.more?.watch),
  );
  let current: Required<EventHandlers> | undefined;
  const onMarker = ({ index, status, headers, body = "", isOver }: Marker): void => {
    const part = parts[index];
    current = handlers[index];
    try {
      if (status !== undefined && part !== undefined) {
        const response = { status, headers: new Headers(headers) };
        if (status >= 400) throw problemOf(response, body, false, "node");
        emit([index, openingItem(part.request, part.cursor, response)]);
      }
      if (isOver) emit([index, { kind: "closed" }]);
    } catch (failure) {
      emit([index, { kind: "closed", failure }]);
    }
  };
  return eventParser({
    onEvent: (event) =>
      event.event === "stream"
        ? onMarker(objectIn(event.data) as unknown as Marker)
        : current?.onEvent(event),
    onComment: (comment) => current?.onComment(comment),
    onRenewal: () => current?.onRenewal(),
    ...(parts.some(({ request }) => request.tellsPlaces) && { onId: (id: string) => current?.onId(id) }),
  });
}
