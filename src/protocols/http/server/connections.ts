/**
 * Tracks the listener's connections: their limit, stalled requests and clients that speak no HTTP. Errors are written
 * to the bare socket, because there may be no request to answer.
 */
import type { Server, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { limits } from "../../../base/limits/limits.js";
import type { Cancel, Clock } from "../../../base/runtime/clock.js";
import type { ProtocolMetrics } from "../../../base/runtime/metrics.js";
import { type Problem, problemBytes, problemOf } from "../problem.js";

/** Connections beyond the limit that still get an error response; further ones are dropped. */
export const REFUSED_AT_ONCE_MAX = 256;
export const BODY_STALLED = problemOf(
  "invalid_request",
  "the rest of the body did not come: an upload may be slow, but must not stall; send the request again",
  { status: 408 },
);
export const HEADERS_TOO_LARGE = problemOf(
  "invalid_request",
  `the request's line and headers are more than ${limits.headerBytesMax} bytes`,
  { status: 431 },
);

export interface ConnectionOptions {
  readonly clock: Clock;
  readonly metrics: ProtocolMetrics;
  readonly connectionsMax: number;
  /** How long a body may stall; defaults to `limits.httpBodyPatienceMs`. */
  readonly requestTimeoutMs?: number;
}

/** The problem for an error or a timeout of Node's HTTP parser. */
function problemOfClientError(code: string | undefined): Problem {
  if (code === "HPE_HEADER_OVERFLOW") return HEADERS_TOO_LARGE;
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
 * Whether a request was read whole and its answer is not out: an error that the parser finds after it must not look like its
 * answer (a publish that is committed later would seem refused), nor land in the middle of a stream.
 */
function isBusy(response: ServerResponse | undefined): boolean {
  if (response === undefined || response.writableFinished) return false;
  // The response is queued, so bytes written now would be taken for the answer to an earlier request.
  if (response.socket === null) return true;
  return response.headersSent || response.req.complete;
}

function isUploading(response: ServerResponse): boolean {
  // Node may not be reading a pipelined request yet.
  const isWaiting = response.socket === null && !response.writableFinished;
  return !response.req.complete && !isWaiting;
}

export class Connections {
  /** Connections, and streams of HTTP/2, which `Http2Connections` counts here. */
  open = 0;
  readonly #options: ConnectionOptions;
  readonly #sockets = new Set<Socket>();
  readonly #newest = new WeakMap<Duplex, ServerResponse>();
  readonly #refused = new WeakSet<Socket>();
  /** Responses after which their connection is closed. */
  readonly #last = new WeakSet<ServerResponse>();

  constructor(server: Server, options: ConnectionOptions) {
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
      // Deferred, so that a request before the error in the same chunk reads its body first.
      process.nextTick(() => {
        if (code === "ECONNRESET" || !socket.writable || isBusy(this.#newest.get(socket))) socket.destroy();
        else this.#refuse(socket, problemOfClientError(code));
      });
    });
    // Node's timeout covers the whole request, even one that makes progress.
    server.requestTimeout = 0;
    server.keepAliveTimeout = limits.httpKeepAliveMs;
    server.once("close", this.#watchUploads());
  }

  /** Whether this connection came when the ceiling was reached: its first request is refused. */
  isRefused(socket: Socket): boolean {
    return this.open > this.#options.connectionsMax && this.#refused.has(socket);
  }

  /** Records the newest response of a connection and returns the previous one. */
  begun(response: ServerResponse): ServerResponse | undefined {
    const { socket } = response.req;
    const before = this.#newest.get(socket);
    this.#newest.set(socket, response);
    return before;
  }

  /** Releases a connection for an upgrade; false if an earlier response is unfinished and could never be sent. */
  release(socket: Socket): boolean {
    this.#sockets.delete(socket);
    return this.#newest.get(socket)?.writableFinished ?? true;
  }

  /** Whether the connection has had a request, and all its responses are sent. */
  readonly hasAnswered = (socket: Socket): boolean => this.#newest.get(socket)?.writableFinished === true;

  /** Closes idle connections, and others as soon as their complete last response is sent. */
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

  #refuse(socket: Duplex, problem: Problem): void {
    this.#options.metrics.refused(problem.code);
    socket.end(problemBytes(problem), () => socket.destroy());
  }
}

const CHECKS_PER_TIMEOUT = 6;

/** The last point at which a request had made enough progress. */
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

  constructor(clock: Pick<Clock, "every" | "monotonicMs">, timeoutMs = limits.httpBodyPatienceMs) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
    this.#bytesMin = (limits.httpBodyBytesPerSecondMin * timeoutMs) / 1_000;
  }

  /** Calls `check` as often as `isStalled` has to be asked. */
  watch(check: () => void): Cancel {
    return this.#clock.every(this.#timeoutMs / CHECKS_PER_TIMEOUT, check);
  }

  /** Judges the unfinished request of `response` by a count of bytes that grows with its body. */
  isStalled(response: object, bytes: number): boolean {
    const nowMs = this.#clock.monotonicMs();
    const mark = this.#marks.get(response);
    if (mark !== undefined && bytes - mark.bytes < this.#bytesMin)
      return nowMs - mark.atMs >= this.#timeoutMs;
    this.#marks.set(response, { bytes, atMs: nowMs });
    return false;
  }
}
