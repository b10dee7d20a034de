/**
 * Serves connections that negotiated HTTP/2 in their TLS handshake. Each stream is handled like an HTTP/1.1
 * request, and counts toward the connection limit. WebSockets over HTTP/2 (RFC 8441) are not offered, so
 * browsers open an HTTP/1.1 connection for them.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import {
  constants,
  type IncomingHttpHeaders,
  performServerHandshake,
  type ServerHttp2Session,
  type ServerHttp2Stream,
  type ServerOptions,
} from "node:http2";
import type { TLSSocket } from "node:tls";
import { RateLimitedLog } from "../../../../common/rate-limited-log.ts";
import { limits } from "../../../base/limits/limits.ts";
import { type Cancel, systemClock } from "../../../base/runtime/clock.ts";
import type { Logger } from "../../../base/runtime/logger.ts";
import type { HttpContext } from "../context.ts";
import { Http2Request, Http2Response, StreamSocket } from "../http2-exchange.ts";
import { LINGER_MS, refuseUnread } from "../linger.ts";
import { type HttpProblem, problemOf, sendProblem } from "../problem.ts";
import {
  BODY_STALLED,
  type Connections,
  HEADERS_TOO_LARGE,
  type HttpConnectionOptions,
  REFUSED_AT_ONCE_MAX,
  UploadWatch,
} from "./connections.ts";

export interface Http2Options extends HttpConnectionOptions, Pick<HttpContext, "cors"> {
  readonly connections: Connections;
  readonly logger: Logger;
  /** The time within which a new connection must send its first request. */
  readonly headersTimeoutMs: number;
  readonly respond: (request: IncomingMessage, response: ServerResponse) => void;
}

const SESSION_OPTIONS: ServerOptions = {
  maxSessionMemory: limits.http2SessionBytesMax / 2 ** 20,
  // Allow as many headers as Node does in HTTP/1.1. Its lower HTTP/2 default is easily exceeded, because
  // browsers send each cookie as a separate header there.
  maxHeaderListPairs: 2_000,
  settings: {
    maxConcurrentStreams: limits.http2StreamsMax,
    initialWindowSize: limits.http2StreamWindowBytes,
    // Set this well above our own header limit, so that the client gets a 431. Above this size, Node resets
    // the stream without a response.
    maxHeaderListSize: 4 * limits.headerBytesMax,
  },
};

const TOO_MANY = problemOf("too_many_connections");
const NO_TUNNELS = problemOf("invalid_request", "CONNECT is not served: a WebSocket needs HTTP/1.1");
const UNKNOWN_EXPECTATION = problemOf("invalid_request", "Expect is 100-continue or left out", {
  status: 417,
});
const FLOODED =
  "an HTTP/2 connection was closed for too many resets, pings or settings: let the client keep its streams open, or use more connections";

/**
 * Applies to an HTTP/2 request the header checks that Node makes for HTTP/1.1. Returns the error response, or
 * `null` if they pass.
 */
function problemOfHead({ headers, method, rawHeaders }: Http2Request): HttpProblem | null {
  let bytes = 0;
  for (const text of rawHeaders) bytes += text.length;
  if (bytes > limits.headerBytesMax) return HEADERS_TOO_LARGE;
  if (method === "CONNECT") return NO_TUNNELS;
  return headers.expect === undefined || /\b100-continue\b/i.test(headers.expect)
    ? null
    : UNKNOWN_EXPECTATION;
}

/**
 * Casts an HTTP/2 request and response to Node's HTTP/1.1 types. This is safe because the routes use only
 * members that the adapters implement.
 */
function asHttp1(response: Http2Response): [IncomingMessage, ServerResponse] {
  return [response.req as unknown as IncomingMessage, response as unknown as ServerResponse];
}

const ignore = (): void => undefined;

interface Shared extends Http2Options {
  readonly log: RateLimitedLog;
  /** The responses whose request body may still be arriving. They are checked for stalled uploads. */
  readonly uploads: Set<Http2Response>;
}

class Http2Connection {
  readonly #socket: TLSSocket;
  readonly #session: ServerHttp2Session;
  readonly #shared: Shared;
  /** Whether the connection limit had already been reached when this connection arrived. */
  readonly #isOverLimit: boolean;
  readonly #spareSockets: StreamSocket[] = [];
  #streams = 0;
  #idleSinceMs: number | null = null;
  #cancelTimer: Cancel;
  /**
   * How many more pings, settings frames and stream resets this HTTP/2 client may send before it is
   * disconnected for flooding. The allowance refills over time, as a token bucket.
   */
  #credit: number = limits.http2ControlBurst;
  #creditAtMs: number;
  #isFlooded = false;

  constructor(socket: TLSSocket, shared: Shared) {
    const { clock, connections } = shared;
    this.#socket = socket;
    this.#shared = shared;
    connections.open += 1;
    this.#isOverLimit = connections.open > shared.connectionsMax;
    this.#creditAtMs = clock.monotonicMs();
    this.#cancelTimer = clock.after(shared.headersTimeoutMs, this.#closeIfIdle);
    // Close the socket when the client stops sending. A half-closed connection is useless in HTTP/2, where
    // the client must send frames even to keep receiving.
    socket.allowHalfOpen = false;
    socket.once("close", () => {
      this.#cancelTimer();
      connections.open -= 1;
    });
    // Destroy the socket shortly after our side ends, because Node would wait forever for the client to close
    // it.
    socket.once("finish", () => this.#destroySoon());
    this.#session = performServerHandshake(socket, SESSION_OPTIONS);
    this.#session.setLocalWindowSize(limits.http2ConnectionWindowBytes);
    this.#session.on("error", () => this.#destroySoon());
    this.#session.on("ping", this.#charge).on("remoteSettings", this.#charge);
    this.#session.on("stream", this.#open as () => void);
  }

  /** Sends GOAWAY. Open streams continue, and the connection closes after the last one ends. */
  close(): void {
    this.#session.close();
  }

  destroy(): void {
    this.#socket.destroy();
  }

  /** Destroys the socket after a short delay, so that the last frames can reach the client. */
  #destroySoon(): void {
    if (this.#socket.destroyed) return;
    this.#cancelTimer();
    this.#cancelTimer = this.#shared.clock.after(LINGER_MS, () => this.destroy());
  }

  /**
   * Closes the connection if it has been idle for the keep-alive timeout, and otherwise reschedules itself.
   * This avoids resetting a timer for every request.
   */
  readonly #closeIfIdle = (): void => {
    const { clock } = this.#shared;
    const sinceMs = this.#streams > 0 ? clock.monotonicMs() : this.#idleSinceMs;
    const restMs = sinceMs === null ? 0 : sinceMs + limits.httpKeepAliveMs - clock.monotonicMs();
    if (restMs > 0) this.#cancelTimer = clock.after(Math.ceil(restMs), this.#closeIfIdle);
    else {
      this.close();
      this.#destroySoon();
    }
  };

  /**
   * Counts a ping, settings frame or stream reset against the flood limit, and closes the connection if that
   * is exceeded. These frames cause work without completing a request.
   */
  readonly #charge = (): void => {
    const { clock, log, metrics } = this.#shared;
    const nowMs = clock.monotonicMs();
    const earned = ((nowMs - this.#creditAtMs) * limits.http2ControlPerSecond) / 1_000;
    this.#credit = Math.min(limits.http2ControlBurst, this.#credit + earned) - 1;
    this.#creditAtMs = nowMs;
    if (this.#credit >= 0 || this.#isFlooded || this.#session.destroyed) return;
    this.#isFlooded = true;
    metrics.refused("overloaded");
    log.warn("http2-flood", { address: this.#socket.remoteAddress }, FLOODED);
    this.#session.goaway(constants.NGHTTP2_ENHANCE_YOUR_CALM);
    // Node writes the GOAWAY frame at the end of this event loop turn, so destroy the session only after
    // that. Use `systemClock`, because the injected clock may be simulated.
    systemClock.soon(() => this.#session.destroy());
    this.#destroySoon();
  };

  readonly #open = (
    stream: ServerHttp2Stream,
    fields: IncomingHttpHeaders,
    _: number,
    raw: string[],
  ): void => {
    const { respond, connections, connectionsMax, metrics } = this.#shared;
    // Ignore stream errors. Each one also closes the stream, and the `close` handler cleans up the request.
    stream.on("error", ignore);
    if (this.#isFlooded) return;
    // Each concurrent HTTP/2 stream counts as one connection against the limit. The first adds nothing,
    // because the TCP connection has already been counted.
    const isFirst = this.#streams === 0;
    if (!isFirst && connections.open >= connectionsMax + REFUSED_AT_ONCE_MAX) {
      metrics.refused(TOO_MANY.code);
      stream.close(constants.NGHTTP2_REFUSED_STREAM);
      this.#charge();
      return;
    }
    const response = this.#begin(stream, fields, raw);
    const isRefused = connections.open > connectionsMax && (this.#isOverLimit || !isFirst);
    if (isRefused && isFirst) response.shouldKeepAlive = false;
    const problem = isRefused ? TOO_MANY : problemOfHead(response.req);
    if (problem === null) respond(...asHttp1(response));
    else refuseUnread(this.#shared, ...asHttp1(response), problem);
  };

  #begin(stream: ServerHttp2Stream, fields: IncomingHttpHeaders, raw: string[]): Http2Response {
    const { clock, connections, uploads } = this.#shared;
    if (this.#streams > 0) connections.open += 1;
    this.#streams += 1;
    const socket = this.#spareSockets.pop() ?? new StreamSocket(this.#socket);
    socket.stream = stream;
    const response = new Http2Response(stream, new Http2Request(stream, fields, raw, socket));
    // Destroy an HTTP/2 stream that the client has reset. If the reset has no error code, Node would
    // otherwise keep the stream until its request body is read.
    stream.on("aborted", () => process.nextTick(() => stream.destroy()));
    stream.on("close", () => this.#end(response));
    if (response.req.complete) return response;
    uploads.add(response);
    stream.on("finish", () => {
      if (response.req.complete || !response.writableEnded || stream.destroyed) return;
      // The response is complete, but the request body is still arriving. Reset the stream to stop the upload
      // (RFC 9113, 8.1). Do so after a delay, because some clients discard a response that is followed
      // immediately by a reset.
      const cancel = clock.after(LINGER_MS, () => stream.close());
      stream.on("close", cancel);
    });
    return response;
  }

  #end(response: Http2Response): void {
    const { clock, connections, uploads } = this.#shared;
    const { socket } = response;
    uploads.delete(response);
    this.#streams -= 1;
    if (this.#streams > 0) connections.open -= 1;
    else this.#idleSinceMs = clock.monotonicMs();
    socket.stream = null;
    const isBrokenByNode = socket.destroyed;
    response.closed(!this.#socket.destroyed);
    if (!socket.destroyed) this.#spareSockets.push(socket);
    else if (!isBrokenByNode && !response.writableFinished) this.#charge();
    if (!response.shouldKeepAlive) this.close();
  }
}

export class Http2Connections {
  readonly #shared: Shared;
  readonly #open = new Set<Http2Connection>();
  #cancelWatch: Cancel = ignore;

  constructor(options: Http2Options) {
    this.#shared = { ...options, log: new RateLimitedLog(options.logger, options.clock), uploads: new Set() };
  }

  accept(socket: TLSSocket): void {
    this.#shared.metrics.connections.inc();
    if (this.#open.size === 0) this.#cancelWatch = this.#watchUploads();
    const connection = new Http2Connection(socket, this.#shared);
    this.#open.add(connection);
    socket.once("close", () => {
      this.#open.delete(connection);
      if (this.#open.size === 0) this.#cancelWatch();
    });
  }

  /** Sends GOAWAY on every connection, so that clients open no new streams. */
  close(): void {
    for (const connection of this.#open) connection.close();
  }

  destroy(): void {
    for (const connection of this.#open) connection.destroy();
  }

  #watchUploads(): Cancel {
    const { clock, metrics, requestTimeoutMs, uploads } = this.#shared;
    const stalls = new UploadWatch(clock, requestTimeoutMs);
    return stalls.watch(() => {
      for (const response of uploads) {
        const { req } = response;
        if (req.complete) uploads.delete(response);
        else if (!stalls.isStalled(response, req.bytesRead)) continue;
        else if (response.headersSent) response.destroy();
        else {
          metrics.refused(BODY_STALLED.code);
          sendProblem(asHttp1(response)[1], BODY_STALLED);
          // The client has just been told that its upload timed out. Destroy the request, so that its message
          // is not published after all if the rest of the body still arrives.
          req.destroy();
        }
      }
    });
  }
}
