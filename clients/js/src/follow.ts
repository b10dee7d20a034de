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
 * Everything from `start` on, once and in order. Ends when the request's signal is aborted, the consumer stops, the only topic is deleted, or `until` is reached. Throws
 * `JangadaError` when it is refused for good. A failure of `beforeConnecting` counts as one of the connection.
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
      // During an upgrade another node will do, and so will the last one when it is back.
      const isOneOld = failure.code === "unsupported" && (wasOpen || tooOld.add(node).size < nodes.count);
      if (!isOneOld && !isRetryable(failure)) throw failure;
      nodes.leave(node);
      const retryInMs = (failure.retryAfterMs ?? 0) + fullJitterMs(attempt, FIRST_WAIT_MS_MAX);
      onConnection({ state: "lost", code: failure.code, reason: failure.message, retryInMs });
      return retryInMs;
    },
  });
}

/** Where `resuming` gets its connections. The command line has a source of its own, with its logins and TLS. */
export interface StreamSource {
  /** The items of one connection, of which the first is `open`. */
  connect(cursor: Cursor, retained: boolean): Promise<AsyncIterable<StreamItem>>;
  onOpen(): void;
  /**
   * Returns the wait before the next connection in milliseconds, or throws to give up. `attempt` counts the
   * connections since the last one that brought anything. There is no `failure` if the node ended the stream.
   */
  onLost(attempt: number, failure: JangadaError | undefined): number;
}

/** The items of a connection, and of those that renew it. No timer comes between them, since a hidden tab's timers can be a minute late. */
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

/** Joins one connection after another into one stream, each from the cursor that the last has reached. */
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
