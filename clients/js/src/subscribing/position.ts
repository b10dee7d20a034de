/** Asks a node for the event id at which a stream would start, without reading the stream. */

import { JangadaError } from "../base/errors.ts";
import type { Credentials } from "../credentials/credentials.ts";
import { TIMEOUT_MS, withFailover } from "../requests/ask.ts";
import { Exchange, type Request } from "../requests/exchange.ts";
import type { Cancellable } from "../requests/managing.ts";
import type { Nodes } from "../requests/nodes.ts";
import { POSITION_HEADER, STREAM_TYPES, withFilters } from "../streams/read-stream.ts";
import { isReplay, type ReplayOptions, replayQuery } from "../streams/stream-options.ts";

export interface PositionOptions extends ReplayOptions, Cancellable {}

/**
 * The response timeout when asking a node for its newest event id. It is short because a subscriber is
 * waiting, and a healthy node responds from memory.
 */
const NEWEST_MS_MAX = 3_000;

export function position(
  nodes: Nodes,
  credentials: Credentials,
  filters: readonly string[],
  options: PositionOptions,
): Promise<string> {
  const { signal } = options;
  const request = withFilters(filters, {
    query: replayQuery(options),
    headers: { accept: STREAM_TYPES },
    credentials,
    signal,
  });
  const attemptAt = async (node: URL): Promise<string> => {
    // Only a response header is needed: the one with the stream's starting event id. Prefer HEAD, because GET
    // starts an endless stream that can be stopped only by closing the connection. HEAD is not enough if:
    // - The filters need a request body.
    // - The caller set `last` or `since`, which the node ignores in a HEAD request.
    // - HEAD returned an error status. Only GET returns the body that explains the error.
    if (request.method === "POST" || isReplay(options)) return positionAt(node, request);
    return positionAt(node, { ...request, method: "HEAD", responseMsMax: NEWEST_MS_MAX }).catch(
      (failure: unknown) => {
        if (failure instanceof JangadaError && failure.status !== undefined) return positionAt(node, request);
        throw failure;
      },
    );
  };
  return withFailover(nodes, attemptAt, { signal }, TIMEOUT_MS);
}

async function positionAt(node: URL, request: Request): Promise<string> {
  const exchange = new Exchange(node, request);
  try {
    const { headers } = await exchange.begin();
    const id = headers.get(POSITION_HEADER);
    if (id !== null) return id;
    throw new JangadaError(
      "bad_answer",
      "the response has no header Jangada-Position: does a proxy remove it?",
    );
  } finally {
    exchange.end();
  }
}
