/** Follows a stream across disconnections: resumes from the last event id, at the same node or the next. */
import { type ErrorCode, isRetryable, JangadaError } from "../base/errors.ts";
import { fullJitterMs, pause } from "../base/retry.ts";
import { page } from "../browser/page.ts";
import type { Nodes } from "../requests/nodes.ts";
import { readStream, type StreamRequest } from "./read-stream.ts";
import { readShared } from "./shared-connection.ts";
import { type Cursor, endsRetained, isLast, type StreamItem } from "./stream-item.ts";

export type ConnectionState =
  | { readonly state: "open"; readonly node: string }
  /** The connection was lost or could not be made. The next attempt is in `retryInMs` milliseconds. */
  | { readonly state: "lost"; readonly code: ErrorCode; readonly reason: string; readonly retryInMs: number };

/** A connection's state, with an internal `scope`: the node's hash of the topics that the client may read. */
export type Connection = ConnectionState & { readonly scope?: string | undefined };

const FIRST_WAIT_MS_MAX = 1_000;
/** Streams that have lost a shared connection get the same delay, so that they reconnect in one request. */
const delaysMs = new WeakMap<JangadaError, number>();

/** Returns the delay before a stream reconnects: the server's `Retry-After`, plus a random backoff. */
export function reconnectDelayMs({ retryAfterMs = 0 }: JangadaError, attempt: number): number {
  return retryAfterMs + fullJitterMs(attempt, FIRST_WAIT_MS_MAX);
}

/**
 * Yields the events of an SSE subscription from `start` on, exactly once and in order, reconnecting as
 * needed. Throws `JangadaError` on a non-retryable error.
 *
 * Besides an abort, two things end the subscription: its only topic is deleted, or it has `until: "end"` and
 * receives the final message.
 *
 * `beforeConnecting` runs before each connection attempt. If it throws, that attempt fails.
 */
export function follow(
  nodes: Nodes,
  request: StreamRequest,
  start: Cursor,
  onConnection: (state: Connection) => void,
  beforeConnecting?: (node: URL) => Promise<void>,
): AsyncGenerator<StreamItem, void, void> {
  let node = nodes.current;
  let wasOpen = false;
  return resuming(start, request, {
    async connect(cursor, retained) {
      node = nodes.current;
      await beforeConnecting?.(node);
      const read = page.location === undefined || request.credentials.isTicket ? readStream : readShared;
      return read(node, { ...request, retained, tellsPlaces: retained }, cursor);
    },
    onOpen(scope) {
      wasOpen = true;
      onConnection({ state: "open", node: node.origin, scope });
    },
    onLost(
      attempt,
      failure = new JangadaError("unreachable", `the node at ${node.origin} ended the stream`),
    ) {
      // A subscription that a node has accepted outlasts a rolling upgrade, in which others may still refuse it.
      const awaitsUpgrade = wasOpen && failure.code === "unsupported";
      if (!awaitsUpgrade && !isRetryable(failure)) throw failure;
      nodes.leave(node);
      const retryInMs = delaysMs.get(failure) ?? reconnectDelayMs(failure, attempt);
      delaysMs.set(failure, retryInMs);
      onConnection({ state: "lost", code: failure.code, reason: failure.message, retryInMs });
      return retryInMs;
    },
  });
}

/**
 * The callbacks with which the reconnect loop of an SSE subscription opens connections and decides when to
 * retry. This is an interface so that the CLI can use the same loop with its own authentication and TLS
 * settings.
 */
export interface StreamSource {
  /**
   * Opens an SSE connection that starts at `cursor`, and returns its events, beginning with one of kind
   * `open`. If `retained` is set, the node sends the retained messages before any others.
   */
  connect(cursor: Cursor, retained: boolean): Promise<AsyncIterable<StreamItem>>;
  onOpen(scope: string | undefined): void;
  /**
   * Called when a stream's connection ends. Returns the milliseconds to wait before reconnecting, or throws
   * to give up. `attempt` counts the tries since an event was last received. `failure` is `undefined` if the
   * node closed the stream normally.
   */
  onLost(attempt: number, failure: JangadaError | undefined): number;
}

/**
 * Yields the events of an SSE connection, and hides the node's liveness checks from the caller. In such a
 * check, the node closes the connection and expects the client to reconnect promptly. This reconnects without
 * the usual backoff, because a browser can delay a background tab's timer by a minute.
 */
async function* renewing(
  connect: () => Promise<AsyncIterable<StreamItem>>,
): AsyncGenerator<StreamItem, void, void> {
  let opened: { readonly scope?: string | undefined } | undefined;
  for (let goesOn = true; goesOn;) {
    goesOn = false;
    for await (const item of await connect()) {
      if (item.kind === "renewal") goesOn = true;
      else if (item.kind !== "open") yield item;
      else if (opened === undefined || opened.scope !== item.scope) {
        opened = item;
        yield item;
      }
    }
  }
}

/**
 * Yields the events of an SSE subscription from `start` on. Whenever the connection is lost, it opens a new
 * one through `source` and resumes after the last event id received.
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
        if (item.kind === "open") source.onOpen(item.scope);
        else attempt = 0;
        if (item.id !== undefined) cursor = { after: item.id };
        const endsNow = retained && endsRetained(item);
        if (endsNow) retained = false;
        // The only place that matters to the caller is the one after the retained messages.
        if (item.kind !== "place" || endsNow) yield item;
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
