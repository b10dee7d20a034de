/**
 * Adapts an HTTP/2 stream to the HTTP/1.1 request, response and socket interfaces that the routes use.
 *
 * Node's compatibility classes are unsuitable. They end a truncated body like a complete one, and emit
 * `finish` for a response that was reset. Their socket object also changes with each request, so neither an
 * identity nor a certificate can be cached on it.
 */
import { EventEmitter } from "node:events";
import { type IncomingHttpHeaders, type OutgoingHttpHeaders, validateHeaderValue } from "node:http";
import { constants, type IncomingHttpHeaders as Http2Headers, type ServerHttp2Stream } from "node:http2";
import { Readable } from "node:stream";
import type { TLSSocket } from "node:tls";
import { shareCertificate } from "../../services/security/client-certificate.ts";
import type { MaybeProxied } from "../listen/proxy-header.ts";

/** The connection-specific headers that HTTP/2 forbids (RFC 9113, 8.2.2). */
const CONNECTION_HEADERS = new Set(["connection", "keep-alive", "transfer-encoding", "upgrade"]);
/**
 * Matches leading and trailing whitespace in a header value, which HTTP/1.1 ignores but HTTP/2 forbids (RFC
 * 9113, 8.2.1). The content type of an MQTT message may contain it.
 */
const OUTER_SPACES = /^[ \t]+|(?<![ \t])[ \t]+$/g;
const BROKEN_OFF = new Error("the node broke the stream off");

/**
 * Stands in for `request.socket` in an HTTP/2 request. Concurrent requests have separate instances, so
 * delaying or aborting one does not affect the others.
 *
 * Later requests on the same connection reuse these instances. Verified credentials are cached per socket
 * object, so the reuse avoids verifying them for every request.
 */
export class StreamSocket {
  readonly encrypted = true;
  readonly errored = null;
  readonly remoteAddress: string | undefined;
  readonly remotePort: number | undefined;
  readonly isProxied: boolean;
  destroyed = false;
  stream: ServerHttp2Stream | null = null;

  constructor(connection: TLSSocket) {
    this.remoteAddress = connection.remoteAddress;
    this.remotePort = connection.remotePort;
    this.isProxied = (connection as MaybeProxied).isProxied === true;
    shareCertificate(connection, this);
  }

  /**
   * Aborts the current HTTP/2 stream with an error. `stream.close()` is unsuitable: it first ends the
   * response normally, so the client would take a truncated body for a complete one.
   */
  destroy(): void {
    this.destroyed = true;
    this.stream?.destroy(BROKEN_OFF);
  }
}

/**
 * Converts HTTP/2 header fields into HTTP/1.1 request headers. Repeated `cookie` fields need no handling
 * here, because Node has already joined them (RFC 9113, 8.2.3).
 */
function headersOf(fields: Http2Headers, hasBody: boolean): IncomingHttpHeaders {
  const headers: IncomingHttpHeaders = {};
  for (const name in fields) if (!name.startsWith(":")) headers[name] = fields[name];
  headers.host = fields[":authority"] ?? fields.host;
  // Mark a body of unknown length as chunked, because that is how HTTP/1.1 code recognizes one.
  if (hasBody && headers["content-length"] === undefined) headers["transfer-encoding"] = "chunked";
  return headers;
}

export class Http2Request extends Readable {
  readonly httpVersion = "2.0";
  readonly httpVersionMajor = 2;
  readonly httpVersionMinor = 0;
  readonly method: string;
  readonly headers: IncomingHttpHeaders;
  readonly rawHeaders: readonly string[];
  readonly socket: StreamSocket;
  url: string;
  /** Whether the entire request body has been received. */
  complete = false;
  aborted = false;
  /** The number of body bytes received so far. */
  bytesRead = 0;
  readonly #stream: ServerHttp2Stream;

  constructor(stream: ServerHttp2Stream, fields: Http2Headers, raw: readonly string[], socket: StreamSocket) {
    super();
    this.#stream = stream;
    this.method = fields[":method"] ?? "";
    this.url = fields[":path"] ?? "";
    this.headers = headersOf(fields, !stream.endAfterHeaders);
    this.rawHeaders = raw;
    this.socket = socket;
    if (stream.endAfterHeaders) {
      this.#ended();
      stream.resume();
      return;
    }
    stream.on("data", (chunk: Buffer) => {
      this.bytesRead += chunk.length;
      if (!this.push(chunk)) stream.pause();
    });
    stream.on("end", () => {
      // Treat the request body as complete only if the HTTP/2 stream was not reset. Node emits `end` in both
      // cases.
      if (!stream.aborted && !stream.rstCode) this.#ended();
    });
  }

  get headersDistinct(): Record<string, string[]> {
    const distinct: Record<string, string[]> = Object.create(null);
    for (let at = 0; at < this.rawHeaders.length; at += 2) {
      const [name = "", value = ""] = this.rawHeaders.slice(at, at + 2);
      distinct[name] ??= [];
      distinct[name].push(value);
    }
    return distinct;
  }

  override _read(): void {
    this.#stream.resume();
  }

  #ended(): void {
    this.complete = true;
    this.push(null);
  }
}

type HeaderValue = OutgoingHttpHeaders[string];

/**
 * A `ServerResponse` substitute for an HTTP/2 stream. It emits `finish` only if the response was sent
 * completely, and then always `close`.
 */
export class Http2Response extends EventEmitter {
  readonly req: Http2Request;
  readonly stream: ServerHttp2Stream;
  readonly socket: StreamSocket;
  statusCode = 200;
  headersSent = false;
  writableEnded = false;
  writableFinished = false;
  /**
   * Whether the connection stays in use. Setting it to false asks the client to open a new connection for its
   * next request.
   */
  shouldKeepAlive = true;
  readonly #headers: OutgoingHttpHeaders = Object.create(null);

  constructor(stream: ServerHttp2Stream, request: Http2Request) {
    super();
    this.req = request;
    this.stream = stream;
    this.socket = request.socket;
    // Forward `drain`, which Fastify waits for when it streams a large response.
    stream.on("drain", () => this.emit("drain"));
  }

  get destroyed(): boolean {
    return this.stream.destroyed;
  }

  setHeader(name: string, value: HeaderValue): this {
    const key = name.toLowerCase();
    validateHeaderValue(name, value as string);
    if (CONNECTION_HEADERS.has(key)) return this;
    this.#headers[key] = typeof value === "string" ? value.replace(OUTER_SPACES, "") : value;
    return this;
  }

  getHeader(name: string): HeaderValue {
    return this.#headers[name.toLowerCase()];
  }

  getHeaders(): OutgoingHttpHeaders {
    return { ...this.#headers };
  }

  hasHeader(name: string): boolean {
    return name.toLowerCase() in this.#headers;
  }

  removeHeader(name: string): void {
    delete this.#headers[name.toLowerCase()];
  }

  writeContinue(): void {
    if (this.#isOpen() && !this.headersSent) this.stream.additionalHeaders({ ":status": 100 });
  }

  writeHead(status: number, headers: Readonly<OutgoingHttpHeaders> = {}): this {
    for (const name in headers) this.setHeader(name, headers[name]);
    this.statusCode = status;
    this.flushHeaders();
    return this;
  }

  flushHeaders(): void {
    if (this.headersSent) return;
    if (this.#isOpen()) this.stream.respond({ ...this.#headers, ":status": this.statusCode });
    this.headersSent = true;
  }

  write(bytes: Uint8Array | string, done?: (error?: Error | null) => void): boolean {
    this.flushHeaders();
    if (this.stream.writable) return this.stream.write(bytes, done);
    // The HTTP/2 stream is no longer writable, so discard the bytes. That is an error if the stream has
    // closed. It is not an error if the stream is still open: Node ends the writable side itself when a
    // response cannot have a body, as for a HEAD request.
    if (done !== undefined) process.nextTick(done, this.#isOpen() ? null : BROKEN_OFF);
    return false;
  }

  end(bytes?: Uint8Array | string | null): this {
    if (this.writableEnded) return this;
    this.flushHeaders();
    this.writableEnded = true;
    if (this.stream.writable) this.stream.end(bytes ?? undefined);
    // As in HTTP/1.1, a body that the route has not read is discarded.
    this.req.resume();
    return this;
  }

  destroy(): void {
    this.socket.destroy();
  }

  /**
   * Called when the HTTP/2 stream has closed. Emits `finish` if the whole response was sent, aborts the
   * request if it is incomplete, and emits `close`. `isConnected` says whether the underlying connection is
   * still open.
   */
  closed(isConnected: boolean): void {
    const { req, socket, stream } = this;
    const isReset = stream.aborted || stream.rstCode !== constants.NGHTTP2_NO_ERROR;
    this.writableFinished = this.writableEnded && isConnected && !isReset;
    if (this.writableFinished) this.emit("finish");
    if (!this.writableFinished || !req.complete) {
      socket.destroyed = true;
      req.aborted = true;
      req.destroy();
    }
    this.emit("close");
  }

  #isOpen(): boolean {
    return !this.stream.destroyed && !this.stream.closed;
  }
}
