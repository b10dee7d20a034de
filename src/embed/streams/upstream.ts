/** Opens the node's stream that an app passes on to one client, and splits it into whole events. */
import { type Jangada, JangadaError } from "jangada";
import type { RawRequest, RawStream, RawStreams } from "../../../clients/js/src/subscribing/raw-streams.ts";
import { agentFor } from "../../base/runtime/http-request.ts";
import { fetchWith } from "../direct-fetch.ts";
import { withoutSuffixes } from "./id-order.ts";
import type { StreamProgress } from "./progress.ts";
import { RETAINED_TO_COME } from "./start.ts";
import type { StreamOptions } from "./types.ts";

/** The number of filters that a node accepts in a URL. */
const URL_FILTERS_MAX = 64;
/** The size of the filters that fit into a proxy's usual 8 KiB request line, even if each byte is escaped. */
const URL_FILTER_BYTES_MAX = 2_000;
/** The maximum size of an event. It fits the largest possible payload with worst-case JSON escaping. */
const EVENT_BYTES_MAX = 64 * 1024 * 1024;
const EVENT_END = "\n\n";
/**
 * On Bun, streams use `node:http`. Bun runs at most 256 `fetch` calls at a time, so that many open streams
 * would block every other request of the app.
 */
export const STREAM_FETCH = "bun" in process.versions ? fetchWith(agentFor) : undefined;

export interface UpstreamRequest extends Pick<RawRequest, "signal" | "onRetry"> {
  readonly options: StreamOptions;
  /** Whether the client reconnects by itself, so that the node may end the stream to test its presence. */
  readonly reconnects: boolean;
}

/** Returns a client's internal interface for streams. Throws `TypeError` if `client` is something else. */
export function rawStreamsOf(client: Jangada): RawStreams {
  const raw: RawStreams | undefined = Object(client)[Symbol.for("jangada.rawStreams")];
  if (raw !== undefined) return raw;
  throw new TypeError(
    'a stream needs a client first, such as broker.client or new Jangada(url), from the same release of "jangada"',
  );
}

export function acceptHeader(reconnects: boolean): string {
  return `text/event-stream${reconnects ? ";renew=true" : ""}, application/problem+json`;
}

export function fitsUrl(filters: readonly string[]): boolean {
  return filters.length <= URL_FILTERS_MAX && Buffer.byteLength(filters.join("")) <= URL_FILTER_BYTES_MAX;
}

/** Connects to a node, and continues at `progress`. Waits while no node is reachable. */
export async function openUpstream(
  raw: RawStreams,
  { cursor, filters }: StreamProgress,
  { options, reconnects, signal, onRetry }: UpstreamRequest,
): Promise<RawStream> {
  const accept = acceptHeader(reconnects);
  const query = { ...raw.queryOf(options, false), from: cursor, publisher: options.publisher || undefined };
  const common = { signal, onRetry, fetch: STREAM_FETCH };
  const topic = filters.map((filter) => filter.topic);
  const retained = cursor.includes(RETAINED_TO_COME);
  const first = withoutSuffixes(cursor);
  const isUniform = filters.every(
    (it) => it.after === first && it.sinceMs === undefined && it.needsRetained === retained,
  );
  if (isUniform && fitsUrl(topic))
    return await raw.open({
      ...common,
      method: "GET",
      headers: { accept },
      query: { ...query, topic, retained },
    });
  const topics = filters.map(({ topic, after, since, sinceMs, needsRetained }) => ({
    topic,
    ...(after !== first && { from: after }),
    ...(sinceMs !== undefined && { since: typeof since === "string" ? since : String(sinceMs) }),
    ...(options.retained && { retained: needsRetained }),
  }));
  return await raw.open({
    ...common,
    method: "POST",
    headers: { accept, "content-type": "application/json" },
    query: { ...query, retained: Boolean(options.retained) },
    body: JSON.stringify({ topics }),
  });
}

/**
 * Yields the events that each chunk of a node's stream completes. An event that a failing node has cut off is
 * thus never passed on. The text is Latin-1, which keeps every byte as it is, and is much cheaper to convert
 * than UTF-8.
 */
export async function* wholeEvents(chunks: AsyncIterable<Uint8Array>): AsyncIterable<string> {
  let incomplete = "";
  for await (const { buffer, byteOffset, length } of chunks) {
    const text = Buffer.from(buffer, byteOffset, length).toString("latin1");
    incomplete += text;
    if (incomplete.length > EVENT_BYTES_MAX) throw new JangadaError("bad_answer", "an event does not end");
    const end = text.includes("\n") ? incomplete.lastIndexOf(EVENT_END) : -1;
    if (end === -1) continue;
    const events = incomplete.slice(0, end + EVENT_END.length);
    incomplete = incomplete.slice(events.length);
    yield events;
  }
}

/** Splits the text of whole events, and removes the blank line after each. */
export function eventsIn(text: string): string[] {
  return text.split(EVENT_END).slice(0, -1);
}
