/**
 * The connections that have chosen HTTP/2 in their TLS handshake. Each stream is a request like one of HTTP/1.1, and
 * counts as a connection. WebSockets over HTTP/2 (RFC 8441) are not offered, so browsers open an HTTP/1.1 connection for them.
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
import { RateLimitedLog } from "../../../../common/rate-limited-log.js";
import { limits } from "../../../base/limits/limits.js";
import { type Cancel, systemClock } from "../../../base/runtime/clock.js";
import type { Logger } from "../../../base/runtime/logger.js";
import type { HttpContext } from "../context.js";
import { Http2Request, Http2Response, StreamSocket } from "../http2-exchange.js";
import { LINGER_MS, refuseUnread } from "../linger.js";
import { type Problem, problemOf, sendProblem } from "../problem.js";
import {
  BODY_STALLED,
  type ConnectionOptions,
  type Connections,
  HEADERS_TOO_LARGE,
  REFUSED_AT_ONCE_MAX,
  UploadWatch,
} from "./connections.js";

export interface Http2Options extends ConnectionOptions, Pick<HttpContext, "cors"> {
  readonly connections: Connections;
  readonly logger: Logger;
  /** How long a new connection may take for its first request. */
  readonly headersTimeoutMs: number;
  readonly answer: (request: IncomingMessage, response: ServerResponse) => void;
}

const SESSION_OPTIONS: ServerOptions = {
  maxSessionMemory: limits.http2SessionBytesMax / 2 ** 20,
  // As many as Node takes in HTTP/1.1. Browsers send each cookie as a field of its own.
  maxHeaderListPairs: 2_000,
  settings: {
    maxConcurrentStreams: limits.http2StreamsMax,
    initialWindowSize: limits.http2StreamWindowBytes,
    // Beyond this Node resets the stream without a word, so it lies well above the size that gets 431.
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

/** The checks that Node's parser makes in HTTP/1.1. */
function problemOfHead({ headers, method, rawHeaders }: Http2Request): Problem | null {
  let bytes = 0;
  for (const text of rawHeaders) bytes += text.length;
  if (bytes > limits.headerBytesMax) return HEADERS_TOO_LARGE;
  if (method === "CONNECT") return NO_TUNNELS;
  return headers.expect === undefined || /\b100-continue\b/i.test(headers.expect)
    ? null
    : UNKNOWN_EXPECTATION;
}

/** The routes are written against HTTP/1.1's types, and use only what these classes have too. */
function asHttp1(response: Http2Response): [IncomingMessage, ServerResponse] {
  return [response.req as unknown as IncomingMessage, response as unknown as ServerResponse];
}

const ignore = (): void => undefined;

interface Shared extends Http2Options {
  readonly log: RateLimitedLog;
  /** Responses whose request has a body. */
  readonly uploads: Set<Http2Response>;
}

class Http2Connection {
  readonly #socket: TLSSocket;
  readonly #session: ServerHttp2Session;
  readonly #shared: Shared;
  /** It came when the limit of connections was reached. */
  readonly #isOverLimit: boolean;
  readonly #spareSockets: StreamSocket[] = [];
  #streams = 0;
  #idleSinceMs: number | null = null;
  #cancelTimer: Cancel;
  /** What is left of `limits.http2ControlBurst`. */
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
    // HTTP/2 cannot go on without the client's frames.
    socket.allowHalfOpen = false;
    socket.once("close", () => {
      this.#cancelTimer();
      connections.open -= 1;
    });
    // Node waits without end for the client to close its side.
    socket.once("finish", () => this.#destroySoon());
    this.#session = performServerHandshake(socket, SESSION_OPTIONS);
    this.#session.setLocalWindowSize(limits.http2ConnectionWindowBytes);
    this.#session.on("error", () => this.#destroySoon());
    this.#session.on("ping", this.#charge).on("remoteSettings", this.#charge);
    this.#session.on("stream", this.#open as () => void);
  }

  /** Sends GOAWAY. The open streams go on, and the connection closes behind the last. */
  close(): void {
    this.#session.close();
  }

  destroy(): void {
    this.#socket.destroy();
  }

  /** Gives the last frames a moment to arrive. */
  #destroySoon(): void {
    if (this.#socket.destroyed) return;
    this.#cancelTimer();
    this.#cancelTimer = this.#shared.clock.after(LINGER_MS, () => this.destroy());
  }

  /** One timer for many requests: it looks at the time since the last one. */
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

  /** Counts something that costs the node work and brings the client no answer. */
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
    // Node writes the frame at the end of this turn of the real event loop, unless the session is gone by then.
    systemClock.soon(() => this.#session.destroy());
    this.#destroySoon();
  };

  readonly #open = (
    stream: ServerHttp2Stream,
    fields: IncomingHttpHeaders,
    _: number,
    raw: string[],
  ): void => {
    const { answer, connections, connectionsMax, metrics } = this.#shared;
    // Every error closes the stream, which is all that its request has to know.
    stream.on("error", ignore);
    if (this.#isFlooded) return;
    // The connection itself has been counted for its first stream.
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
    if (problem === null) answer(...asHttp1(response));
    else refuseUnread(this.#shared, ...asHttp1(response), problem);
  };

  #begin(stream: ServerHttp2Stream, fields: IncomingHttpHeaders, raw: string[]): Http2Response {
    const { clock, connections, uploads } = this.#shared;
    if (this.#streams > 0) connections.open += 1;
    this.#streams += 1;
    const socket = this.#spareSockets.pop() ?? new StreamSocket(this.#socket);
    socket.stream = stream;
    const response = new Http2Response(stream, new Http2Request(stream, fields, raw, socket));
    // After a reset without an error code, Node would keep the stream until its body is read.
    stream.on("aborted", () => process.nextTick(() => stream.destroy()));
    stream.on("close", () => this.#end(response));
    if (response.req.complete) return response;
    uploads.add(response);
    stream.on("finish", () => {
      if (response.req.complete || !response.writableEnded || stream.destroyed) return;
      // Tells the client to stop sending (RFC 9113, 8.1). Some drop the answer if they are told at once.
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
    // Node 20.15 loses the answer if its session is closed in the turn that writes it.
    if (!response.shouldKeepAlive) systemClock.soon(() => this.close());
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

  /** Tells all clients to open no more streams here. */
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
          // The rest of the body may still come, and must not be published after this answer.
          req.destroy();
        }
      }
    });
  }
}
