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
 * Yields the events of an SSE subscription from `start` on, exactly once and in order, reconnecting as
 * needed. Throws `JangadaError` on a non-retryable error.
 *
 * It ends when the request is aborted or the caller stops iterating. It also ends when a single subscribed
 * topic is deleted, or when the `until` option is met.
 *
 * `beforeConnecting` runs before each connection, and its errors count as connection errors.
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
      // `unsupported` means that this node is too old for the subscription, but during a rolling upgrade
      // others may be newer. Retry if some nodes are untried, or if one has served this subscription before
      // and may come back.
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
  /**
   * Opens an SSE connection that starts at `cursor`, and returns its events, beginning with one of kind
   * `open`. If `retained` is set, the node sends the retained messages before any others.
   */
  connect(cursor: Cursor, retained: boolean): Promise<AsyncIterable<StreamItem>>;
  onOpen(): void;
  /**
   * Called when a stream's connection ends. Returns the milliseconds to wait before reconnecting, or throws
   * to give up. `attempt` counts the tries since an event was last received. `failure` is `undefined` if the
   * node closed the stream normally.
   */
  onLost(attempt: number, failure: JangadaError | undefined): number;
}

/**
 * Yields the events of an SSE connection, and reconnects when the node closes it to test that the client is
 * still alive. It reconnects at once, because a timer in a background tab can fire a minute late.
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
