/**
 * Tracks HTTP connections: enforces the connection limit, and rejects stalled uploads and non-HTTP input.
 * Errors are written directly to the socket, because there may be no request object.
 */
import type { Server, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { limits } from "../../../base/limits/limits.ts";
import type { Cancel, Clock } from "../../../base/runtime/clock.ts";
import type { ProtocolMetrics } from "../../../base/runtime/metrics.ts";
import { type HttpProblem, problemBytes, problemOf } from "../problem.ts";

/**
 * How many HTTP connections beyond the connection limit are still accepted, only to be sent an error
 * response. Any further ones are closed without a response.
 */
export const REFUSED_AT_ONCE_MAX = 256;
export const BODY_STALLED = problemOf(
  "invalid_request",
  "the rest of the body did not come: an upload may be slow, but must not stall; send the request again",
  { status: 408 },
);
export const HEADERS_TOO_LARGE = problemOf(
  "invalid_request",
  `the request's line and headers are more than ${limits.headerBytesMax} bytes: send a shorter token (with fewer groups or grants), fewer cookies or a shorter URL`,
  { status: 431 },
);
/**
 * The same error for HTTP/1.1, where the request's `Origin` is unknown because parsing has failed. Any page may
 * read this constant response. A browser would otherwise report it as a network error.
 */
const HEADER_OVERFLOW: HttpProblem = {
  ...HEADERS_TOO_LARGE,
  headers: { ...HEADERS_TOO_LARGE.headers, "Access-Control-Allow-Origin": "*" },
};

export interface HttpConnectionOptions {
  readonly clock: Clock;
  readonly metrics: ProtocolMetrics;
  readonly connectionsMax: number;
  /** How long a body may stall; defaults to `limits.httpBodyTimeoutMs`. */
  readonly requestTimeoutMs?: number;
}

/** Returns the error response for a parse error or timeout reported by Node's HTTP server. */
function problemOfClientError(code: string | undefined): HttpProblem {
  if (code === "HPE_HEADER_OVERFLOW") return HEADER_OVERFLOW;
  if (code === "ERR_HTTP_REQUEST_TIMEOUT") {
    return problemOf("invalid_request", "the headers took too long to arrive; ask again", { status: 408 });
  }
  if (code === "HPE_CHUNK_EXTENSIONS_OVERFLOW")
    return problemOf("payload_too_large", "the extensions of the body's chunks are too large");
  return problemOf(
    "invalid_request",
    "the request is not HTTP/1.1: TLS and MQTT have ports of their own (--https-port, --mqtt-port, --mqtts-port)",
  );
}

/**
 * Returns whether a connection's latest `response` is still pending. If so, no error about malformed input
 * may be written to the socket.
 *
 * The error could land in the middle of that response, or be mistaken for it. A client could then believe
 * that a successful publish was rejected.
 */
function isBusy(response: ServerResponse | undefined): boolean {
  if (response === undefined || response.writableFinished) return false;
  // A response has no socket while its request is pipelined behind earlier ones. If an error were written to
  // the connection now, the client would mistake it for the response to an earlier request.
  if (response.socket === null) return true;
  return response.headersSent || response.req.complete;
}

function isUploading(response: ServerResponse): boolean {
  // Exempt a pipelined request from the upload timeout while it waits behind earlier requests. Node may not
  // be reading its body yet, so the lack of progress is not the client's fault.
  const isWaiting = response.socket === null && !response.writableFinished;
  return !response.req.complete && !isWaiting;
}

export class Connections {
  /**
   * The number of open HTTP connections, for enforcing the connection limit. An HTTP/2 connection with
   * several concurrent streams counts once per stream.
   */
  open = 0;
  readonly #options: HttpConnectionOptions;
  readonly #sockets = new Set<Socket>();
  readonly #newest = new WeakMap<Duplex, ServerResponse>();
  readonly #refused = new WeakSet<Socket>();
  /**
   * The responses whose connection will be closed as soon as they are fully sent. `closeIdle` adds them,
   * instead of cutting them off.
   */
  readonly #last = new WeakSet<ServerResponse>();

  constructor(server: Server, options: HttpConnectionOptions) {
    this.#options = options;
    server.on("connection", (socket: Socket) => {
      this.open += 1;
      this.#sockets.add(socket);
      options.metrics.connections.inc();
      if (this.open > options.connectionsMax) this.#refused.add(socket);
      socket.once("close", () => {
        this.open -= 1;
        this.#sockets.delete(socket);
      });
    });
    server.on("clientError", ({ code }: NodeJS.ErrnoException, socket) => {
      // Handle a parse error on the next tick. The same network chunk may hold a valid request before the
      // malformed bytes, and its handler must get to read its body first.
      process.nextTick(() => {
        if (code === "ECONNRESET" || !socket.writable || isBusy(this.#newest.get(socket))) socket.destroy();
        else this.#refuse(socket, problemOfClientError(code));
      });
    });
    // Disable Node's request timeout, which would also abort slow uploads that are making progress.
    server.requestTimeout = 0;
    server.keepAliveTimeout = limits.httpKeepAliveMs;
    server.once("close", this.#watchUploads());
  }

  /**
   * Returns whether a request on `socket` must be rejected because there are too many connections. That
   * applies if the connection limit was exceeded when this socket connected, and still is.
   */
  isRefused(socket: Socket): boolean {
    return this.open > this.#options.connectionsMax && this.#refused.has(socket);
  }

  /**
   * Called for each new request, to remember `response` as the latest on its connection. Returns the response
   * to that connection's previous request, if any.
   */
  begun(response: ServerResponse): ServerResponse | undefined {
    const { socket } = response.req;
    const before = this.#newest.get(socket);
    this.#newest.set(socket, response);
    return before;
  }

  /**
   * Stops tracking a connection that is being upgraded. Returns false if an earlier response is unfinished,
   * because it could not be sent after the upgrade.
   */
  release(socket: Socket): boolean {
    this.#sockets.delete(socket);
    return this.#newest.get(socket)?.writableFinished ?? true;
  }

  /** Whether the connection has had a request, and all its responses are sent. */
  readonly hasResponded = (socket: Socket): boolean => this.#newest.get(socket)?.writableFinished === true;

  /**
   * Closes idle connections, except those for which `isSpared` is true. A connection that is still flushing
   * its last response is closed once that is sent.
   */
  closeIdle(isSpared: (socket: Socket) => boolean): void {
    for (const socket of this.#sockets) {
      if (isSpared(socket)) continue;
      const response = this.#newest.get(socket);
      if (response === undefined || response.writableFinished) socket.destroy();
      else if (response.writableEnded && !this.#last.has(response)) {
        this.#last.add(response);
        response.once("finish", () => {
          if (this.#newest.get(socket) === response) socket.destroy();
        });
      }
    }
  }

  #watchUploads(): Cancel {
    const stalls = new UploadWatch(this.#options.clock, this.#options.requestTimeoutMs);
    return stalls.watch(() => {
      for (const socket of this.#sockets) {
        const response = this.#newest.get(socket);
        if (response === undefined || !isUploading(response)) continue;
        if (!stalls.isStalled(response, socket.bytesRead)) continue;
        if (response.headersSent) socket.destroy();
        else this.#refuse(socket, BODY_STALLED);
      }
    });
  }

  #refuse(socket: Duplex, problem: HttpProblem): void {
    this.#options.metrics.refused(problem.code);
    socket.end(problemBytes(problem), () => socket.destroy());
  }
}

const CHECKS_PER_TIMEOUT = 6;

/**
 * The point from which an upload's progress is measured: its byte count was `bytes` at time `atMs`. The
 * upload is stalled if too few further bytes arrive within the timeout.
 */
interface Mark {
  readonly bytes: number;
  readonly atMs: number;
}

/** Detects stalled uploads. A large body may take an hour on a slow link, but must keep a minimum rate. */
export class UploadWatch {
  readonly #marks = new WeakMap<object, Mark>();
  readonly #clock: Pick<Clock, "every" | "monotonicMs">;
  readonly #timeoutMs: number;
  readonly #bytesMin: number;

  constructor(clock: Pick<Clock, "every" | "monotonicMs">, timeoutMs = limits.httpBodyTimeoutMs) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
    this.#bytesMin = (limits.httpBodyBytesPerSecondMin * timeoutMs) / 1_000;
  }

  /**
   * Starts the periodic check for request bodies that have stopped arriving, and returns a function that
   * stops it. `check` runs several times per upload timeout, and should call `isStalled` for each upload in
   * progress.
   */
  watch(check: () => void): Cancel {
    return this.#clock.every(this.#timeoutMs / CHECKS_PER_TIMEOUT, check);
  }

  /**
   * Returns whether the upload for `response` has stayed below the minimum rate for the whole timeout.
   * `bytes` is any counter that grows as the body arrives. Time in which the node has paused the upload does
   * not count.
   */
  isStalled(response: { readonly req: { isPaused(): boolean } }, bytes: number): boolean {
    const nowMs = this.#clock.monotonicMs();
    const mark = this.#marks.get(response);
    if (mark !== undefined && bytes - mark.bytes < this.#bytesMin && !response.req.isPaused())
      return nowMs - mark.atMs >= this.#timeoutMs;
    this.#marks.set(response, { bytes, atMs: nowMs });
    return false;
  }
}
