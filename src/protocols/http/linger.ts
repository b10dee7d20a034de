/**
 * Rejects a request whose body, or later pipelined requests, are still arriving. Closing a socket with unread
 * input sends a TCP reset, which can make the client lose responses. So this module sends the response,
 * briefly discards input, and only then closes the connection.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { limits } from "../../base/limits/limits.js";
import type { Clock } from "../../base/runtime/clock.js";
import { type DenialContext, noteDenial } from "./access/denials.js";
import { type HttpContext, refusalHeaders } from "./context.js";
import { type HttpProblem, sendProblem } from "./problem.js";
import { announcedLength, expectsContinue } from "./request/body.js";
import { EVENT_STREAM_TYPE, isEventSource, retryField } from "./stream/stream-formats.js";

export const LINGER_MS = 1_000;

/**
 * Returns whether to make the client reconnect instead of sending an error response. That applies when the
 * error is temporary and the client accepts only event streams, so it could not read the error.
 */
function shouldReconnect({ headers }: IncomingMessage, { status }: HttpProblem): boolean {
  if (status === 429) return isEventSource(headers);
  return (status === 503 || status === 504) && headers.accept === EVENT_STREAM_TYPE;
}

/**
 * Makes a stream client reconnect. An `EventSource` gives up at any status but 200 (WHATWG HTML, 9.2.3), and
 * proxies turn a broken connection into 502, so it gets an empty stream. Other clients are disconnected.
 */
function makeReconnect(
  request: IncomingMessage,
  response: ServerResponse,
  extra: Readonly<Record<string, string>>,
): void {
  if (!isEventSource(request.headers)) {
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
    // Close the connection. Otherwise an HTTP/2 client would reuse it for the retry, and a load balancer
    // could not choose another node.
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
  request.resume();
}

/**
 * Refuses a pipelined request. The connection closes a second after the response, since any number of
 * requests may follow.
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
