/**
 * Gives `jangada/streams` the unparsed bytes of a node's event stream, using a client's nodes and
 * credentials. This is not public API. It is attached to the client under a registered symbol, because a
 * bundler may give each route of an app its own copy of this module.
 */

import type { JangadaError } from "../base/errors.ts";
import type { Lifetime } from "../base/lifetime.ts";
import type { Credentials, Fetch } from "../credentials/credentials.ts";
import { checked, checkSchema } from "../messages/schema.ts";
import { ask, withFailover } from "../requests/ask.ts";
import { Exchange, type Request } from "../requests/exchange.ts";
import type { Nodes } from "../requests/nodes.ts";
import { SILENCE_MS_MAX, STREAM_ENDED_STATUS } from "../streams/read-stream.ts";
import { checkPresence, streamQuery } from "../streams/stream-options.ts";

export interface RawRequest extends Omit<Request, "credentials" | "path"> {
  /** Replaces the global `fetch`, unless the client has a `fetch` of its own. */
  readonly fetch: Fetch | undefined;
  /** Called when an attempt has failed and will be retried. */
  readonly onRetry: (failure: JangadaError) => void;
}

export interface RawStream {
  /** Whether the stream starts after its final message, and therefore has no body. */
  readonly hasEnded: boolean;
  readonly chunks: AsyncIterable<Uint8Array>;
  close(): void;
  /** Makes the client use the next node, because this stream's node has failed. */
  failOver(): void;
}

export interface RawStreams {
  /** Opens one connection, and tries one node after another until one responds. Throws `JangadaError`. */
  open(request: RawRequest): Promise<RawStream>;
  /** Returns the cluster's key for signing event ids. Throws `JangadaError`. */
  key(signal: AbortSignal): Promise<string>;
  readonly onClosing: Lifetime["onClosing"];
  readonly queryOf: typeof streamQuery;
  readonly checked: typeof checked;
  readonly checkSchema: typeof checkSchema;
  readonly checkPresence: typeof checkPresence;
}

export function attachRawStreams(
  client: object,
  nodes: Nodes,
  credentials: Credentials,
  lifetime: Lifetime,
): void {
  const value: RawStreams = {
    open: (request) => open(nodes, { ...credentials, fetch: credentials.fetch ?? request.fetch }, request),
    key: async (signal) =>
      ((await ask(nodes, { method: "POST", path: "stream-key", credentials, signal })) as { key: string })
        .key,
    onClosing: (end) => lifetime.onClosing(end),
    queryOf: streamQuery,
    checked,
    checkSchema,
    checkPresence,
  };
  Object.defineProperty(client, Symbol.for("jangada.rawStreams"), { value });
}

function open(nodes: Nodes, credentials: Credentials, request: RawRequest): Promise<RawStream> {
  const openAt = async (node: URL): Promise<RawStream> => {
    const exchange = new Exchange(node, { ...request, path: "stream", credentials });
    try {
      const response = await exchange.begin();
      return {
        hasEnded: response.status === STREAM_ENDED_STATUS,
        chunks: exchange.bytesOf(response, SILENCE_MS_MAX),
        close: () => exchange.end(),
        failOver: () => nodes.leave(node),
      };
    } catch (failure) {
      exchange.end();
      throw failure;
    }
  };
  const isFinal = (failure: JangadaError): boolean => {
    request.onRetry(failure);
    return false;
  };
  return withFailover(nodes, openAt, { signal: request.signal, isFinal }, Number.POSITIVE_INFINITY);
}
