/** Follows a stream across disconnections: resumes from the last event id, at the same node or the next. */
import { isRetryable, JangadaError } from "./errors.js";
import type { Nodes } from "./nodes.js";
import { readStream, type StreamRequest } from "./read-stream.js";
import { fullJitterMs, pause } from "./retry.js";
import { type Cursor, endsRetained, isLast, type StreamItem } from "./stream-item.js";

export type ConnectionState =
  | { readonly state: "open"; readonly node: string }
  /** The connection was lost or could not be made. The next attempt is in `retryInMs` milliseconds. */
  | { readonly state: "lost"; readonly code: string; readonly reason: string; readonly retryInMs: number };

const FIRST_WAIT_MS_MAX = 1_000;

/**
 * Yields every stream item from `start` on, exactly once and in order, reconnecting as needed. Ends when the
 * request's signal is aborted, the caller stops iterating, the only topic is deleted, or `until` is reached.
 * Throws `JangadaError` on a non-retryable error. An error from `beforeConnecting` is treated as a connection
 * error.
 */
export function follow(
  nodes: Nodes,
  request: StreamRequest,
  start: Cursor,
  onConnection: (state: ConnectionState) => void,
  beforeConnecting?: (node: URL) => Promise<void>,
): AsyncGenerator<StreamItem, void, void> {
  let node = nodes.current;
  let wasOpen = false;
  const tooOld = new Set<URL>();
  return resuming(start, request, {
    async connect(cursor, retained) {
      node = nodes.current;
      await beforeConnecting?.(node);
      return readStream(node, { ...request, retained }, cursor);
    },
    onOpen() {
      wasOpen = true;
      onConnection({ state: "open", node: node.origin });
    },
    onLost(
      attempt,
      failure = new JangadaError("unreachable", `the node at ${node.origin} ended the stream`),
    ) {
      // During a rolling upgrade, only some nodes are too old. Retry `unsupported` if there are nodes left to
      // try, or if a node has served this stream before and may come back.
      const isOneOld = failure.code === "unsupported" && (wasOpen || tooOld.add(node).size < nodes.count);
      if (!isOneOld && !isRetryable(failure)) throw failure;
      nodes.leave(node);
      const retryInMs = (failure.retryAfterMs ?? 0) + fullJitterMs(attempt, FIRST_WAIT_MS_MAX);
      onConnection({ state: "lost", code: failure.code, reason: failure.message, retryInMs });
      return retryInMs;
    },
  });
}

/**
 * Opens the connections of a resumable stream, and decides when to retry. The CLI has its own implementation,
 * with its own authentication and TLS settings.
 */
export interface StreamSource {
  /** Opens one connection and returns its items. The first item is `open`. */
  connect(cursor: Cursor, retained: boolean): Promise<AsyncIterable<StreamItem>>;
  onOpen(): void;
  /**
   * Returns the delay before reconnecting in milliseconds, or throws to give up. `attempt` counts the
   * connections since the last one that delivered an item. `failure` is `undefined` if the node closed the
   * stream normally.
   */
  onLost(attempt: number, failure: JangadaError | undefined): number;
}

/**
 * Yields the items of a connection, and reconnects whenever the node asks for a renewal. It reconnects
 * without a timer, because timers in a background tab can fire a minute late.
 */
async function* renewing(
  connect: () => Promise<AsyncIterable<StreamItem>>,
): AsyncGenerator<StreamItem, void, void> {
  for (let isFirst = true, goesOn = true; goesOn; isFirst = false) {
    goesOn = false;
    for await (const item of await connect()) {
      if (item.kind === "renewal") goesOn = true;
      else if (isFirst || item.kind !== "open") yield item;
    }
  }
}

/**
 * Joins successive connections into one stream. Each connection resumes from the cursor that the previous one
 * reached.
 */
export async function* resuming(
  start: Cursor,
  request: Pick<StreamRequest, "retained" | "signal">,
  source: StreamSource,
): AsyncGenerator<StreamItem, void, void> {
  const isOver = (): boolean => request.signal?.aborted === true;
  let cursor = start;
  let retained = request.retained;
  for (let attempt = 1; !isOver(); attempt += 1) {
    let reason: JangadaError | undefined;
    try {
      for await (const item of renewing(() => source.connect(cursor, retained))) {
        if (isOver()) return;
        if (item.kind === "open") source.onOpen();
        else attempt = 0;
        if (item.id !== undefined) cursor = { after: item.id };
        if (endsRetained(item)) retained = false;
        yield item;
        if (isLast(item)) return;
      }
    } catch (failure) {
      if (isOver()) return;
      if (!(failure instanceof JangadaError)) throw failure;
      reason = failure;
    }
    await pause(source.onLost(attempt, reason), request.signal);
  }
}
