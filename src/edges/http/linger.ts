/**
 * Refuses a request while more is still on its way: its body, or requests behind it. A socket closed with unread bytes is reset, and
 * a reset can take the answer with it, and those before it; so the answer goes out whole, what still comes is thrown away for a
 * moment, and then the connection is closed.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { limits } from "../../limits.js";
import type { Clock } from "../../runtime/clock.js";
import { announcedLength, waitsForLeave } from "./body.js";
import { type HttpContext, refusalHeaders } from "./context.js";
import { isEventSource, retryField } from "./event-stream.js";
import { type Problem, sendProblem } from "./problem.js";
import { EVENT_STREAM_TYPE } from "./stream-formats.js";

const LINGER_MS = 1_000;

/** Whether a reader that takes nothing but event streams may be served soon: a problem would tell it nothing. */
function isEarlyReader({ headers }: IncomingMessage, { status }: Problem): boolean {
  if (status === 429) return isEventSource(headers);
  return (status === 503 || status === 504) && headers.accept === EVENT_STREAM_TYPE;
}

/**
 * A browser's EventSource gives up for good at any status but 200 (WHATWG HTML, 9.2.3) and comes back after a stream that ends. A broken
 * connection would do for it as well, but proxies make a 502 of that. Other readers see a broken connection as such.
 */
function sendAway(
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

/** Whether the rest of a body is worth reading: then the connection, and what may already wait behind the request, stays good. */
function isSmall(request: IncomingMessage): boolean {
  if (request.headers["transfer-encoding"] !== undefined || waitsForLeave(request)) return false;
  return (announcedLength(request) ?? 0) <= limits.managementBodyBytesMax;
}

/**
 * Refuses a request whose body may not have been read: counts it, and answers with the problem once the body is over. Where that may take long
 * it answers at once, and closes the connection when the client has stopped sending, or after a second.
 */
export function refuseUnread(
  { clock, cors, metrics }: Pick<HttpContext, "clock" | "cors" | "metrics">,
  request: IncomingMessage,
  response: ServerResponse,
  problem: Problem,
): void {
  metrics.refused(problem.code);
  if (response.headersSent || response.destroyed) return;
  const extra = refusalHeaders(cors, request, problem);
  if (isEarlyReader(request, problem)) {
    sendAway(request, response, extra);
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
 * Answers a request that waits behind others with a problem, and closes the connection a second after it was its turn: there may be
 * any number of requests behind it.
 */
export function refuseWaiting(
  clock: Clock,
  response: ServerResponse,
  problem: Problem,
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
