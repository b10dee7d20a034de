/** Follows a stream across disconnections: resumes from the last event id, at the same node or the next. */
import { isRetryable, JangadaError } from "./errors.js";
import type { Nodes } from "./nodes.js";
import { readStream, type StreamRequest } from "./read-stream.js";
import type { Cursor, StreamItem } from "./stream-item.js";
import { fullJitterMs, pause } from "./waiting.js";

export type ConnectionState =
  | { readonly state: "open"; readonly node: string }
  /** The connection was lost or could not be made. The next attempt is in `retryInMs` milliseconds. */
  | { readonly state: "lost"; readonly code: string; readonly reason: string; readonly retryInMs: number };

const FIRST_WAIT_MS_MAX = 1_000;

/**
 * Everything from `start` on, once and in order. Ends when the request's signal is aborted, the consumer stops, or the only topic is deleted. Throws
 * `JangadaError` when it is refused for good. A failure of `beforeConnecting` counts as one of the connection.
 */
export async function* follow(
  nodes: Nodes,
  request: StreamRequest,
  start: Cursor,
  onConnection: (state: ConnectionState) => void,
  beforeConnecting?: (node: URL) => Promise<void>,
): AsyncGenerator<StreamItem, void, void> {
  const isOver = (): boolean => request.signal?.aborted === true;
  let cursor = start;
  let retained = request.retained;
  for (let attempt = 1; !isOver(); attempt += 1) {
    const node = nodes.current;
    let reason = new JangadaError("unreachable", `the node at ${node.origin} ended the stream`);
    try {
      await beforeConnecting?.(node);
      for await (const item of readStream(node, { ...request, retained }, cursor)) {
        if (isOver()) return;
        if (item.kind === "open") onConnection({ state: "open", node: node.origin });
        else attempt = 0;
        if (item.id !== undefined) cursor = { after: item.id };
        if (item.kind === "idle" || (item.kind === "message" && item.id !== undefined)) retained = false;
        yield item;
        if (item.kind === "deleted") return;
      }
    } catch (failure) {
      if (isOver()) return;
      if (!isRetryable(failure)) throw failure;
      reason = failure;
    }
    nodes.leave(node);
    const retryInMs = (reason.retryAfterMs ?? 0) + fullJitterMs(attempt, FIRST_WAIT_MS_MAX);
    onConnection({ state: "lost", code: reason.code, reason: reason.message, retryInMs });
    await pause(retryInMs, request.signal);
  }
}
