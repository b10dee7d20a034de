/**
 * Rejects a request whose body, or later pipelined requests, are still arriving. Closing a socket with unread
 * input sends a TCP reset, which can make the client lose responses. So this module sends the response,
 * briefly discards input, and only then closes the connection.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { limits } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import { isEventSource } from "../../base/runtime/sse-clients.ts";
import { type DenialContext, noteDenial } from "./access/denials.ts";
import { type HttpContext, refusalHeaders } from "./context.ts";
import { type HttpProblem, sendProblem } from "./problem.ts";
import { announcedLength, expectsContinue } from "./request/body.ts";
import { EVENT_STREAM_TYPE, retryField } from "./stream/stream-formats.ts";

export const LINGER_MS = 1_000;

/**
 * Returns whether to make a client reconnect instead of sending it an error response. This is done when an
 * SSE client meets a temporary error. Such a client cannot read the error, and an `EventSource` would stop
 * retrying after it.
 */
function shouldReconnect({ headers }: IncomingMessage, { status }: HttpProblem): boolean {
  if (status === 429) return isEventSource((name) => headers[name]);
  return (status === 503 || status === 504) && headers.accept === EVENT_STREAM_TYPE;
}

/**
 * Turns away an event stream request in a way that makes the client try again.
 *
 * A browser's `EventSource` gets an empty 200 response. It would give up after any other status (WHATWG HTML,
 * 9.2.3), including the 502 that a proxy sends for a broken connection. Other clients are simply
 * disconnected.
 */
function makeReconnect(
  request: IncomingMessage,
  response: ServerResponse,
  extra: Readonly<Record<string, string>>,
): void {
  if (!isEventSource((name) => request.headers[name])) {
    request.socket.destroy();
    return;
  }
  const headers = { "Content-Type": EVENT_STREAM_TYPE, "Cache-Control": "no-store", Connection: "close" };
  response.writeHead(200, { ...extra, ...headers }).end(`${retryField(limits.sseRetryMs)}\n`);
}

/**
 * Returns whether the request body is small enough to read and discard, which keeps the connection and its
 * pipelined requests usable.
 */
function isSmall(request: IncomingMessage): boolean {
  if (request.headers["transfer-encoding"] !== undefined || expectsContinue(request)) return false;
  return (announcedLength(request) ?? 0) <= limits.managementBodyBytesMax;
}

/**
 * Rejects a request whose body may still be unread, and counts the error. A small body is drained before the
 * response is sent. Otherwise the response is sent immediately, and the connection closes when the client
 * stops sending, or after one second.
 */
export function refuseUnread(
  context: Pick<HttpContext, "clock" | "cors" | "metrics"> & DenialContext,
  request: IncomingMessage,
  response: ServerResponse,
  problem: HttpProblem,
): void {
  const { clock, cors, metrics } = context;
  metrics.refused(problem.code);
  noteDenial(context, request, problem);
  if (response.headersSent || response.destroyed) return;
  const extra = refusalHeaders(cors, request, problem);
  if (shouldReconnect(request, problem)) {
    // Any temporary error other than a rate limit (429) means that this node is unavailable. Close the
    // connection in that case, so that the client opens a new one, which a load balancer can route to another
    // node. An HTTP/2 client would otherwise retry on this connection.
    if (problem.status !== 429) response.shouldKeepAlive = false;
    makeReconnect(request, response, extra);
    return;
  }
  if (request.complete) {
    sendProblem(response, problem, extra);
    return;
  }
  if (isSmall(request)) {
    request.once("end", () => sendProblem(response, problem, extra)).resume();
    return;
  }
  response.writeHead(problem.status, { ...extra, ...problem.headers, Connection: "close" });
  response.write(problem.body);
  const cancel = clock.after(LINGER_MS, () => response.end());
  const end = (): void => {
    cancel();
    response.end();
  };
  request.once("end", end);
  request.once("close", end);
  // Discard one chunk in each iteration of the event loop. Node would read 2 MiB from each socket, so a few
  // dozen refused uploads could fill the memory with garbage before it is collected.
  request.on("data", () => {
    request.pause();
    setImmediate(() => request.resume());
  });
  request.resume();
}

/**
 * Sends an error response to a pipelined request, and closes the connection a second later. The client may
 * still be sending further requests, so closing at once could cause a TCP reset that discards the response.
 */
export function refuseWaiting(
  clock: Clock,
  response: ServerResponse,
  problem: HttpProblem,
  extra: Readonly<Record<string, string>>,
): void {
  response.writeHead(problem.status, { ...extra, ...problem.headers, Connection: "close" });
  response.write(problem.body);
  response.req.resume();
  response.once("socket", () => {
    const cancel = clock.after(LINGER_MS, () => response.end());
    response.once("close", cancel);
  });
}
