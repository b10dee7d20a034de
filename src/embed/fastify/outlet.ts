/**
 * Writes an event stream to a Fastify reply. @fastify/sse handles content negotiation, headers and
 * heartbeats, and this module writes the events.
 */
import type { ServerResponse } from "node:http";
import { Http2ServerResponse } from "node:http2";
import type {} from "@fastify/sse";
import type { FastifyReply } from "fastify";
import type { JangadaError } from "jangada";
import { NodeOutlet } from "../streams/node-outlet.ts";
import { type Head, STREAM_HEADERS } from "../streams/outlet.ts";

/**
 * When the Fastify app shuts down, how long an SSE stream's HTTP/1 connection gets to send its remaining
 * bytes before it is destroyed.
 */
const HANG_UP_MS = 1_000;
/**
 * How long an HTTP/2 connection may stay open when the app closes. It is longer than for HTTP/1, because the
 * connection may carry other requests.
 */
const HTTP2_HANG_UP_MS = 5_000;

export class FastifyOutlet extends NodeOutlet {
  readonly #reply: FastifyReply;

  /**
   * Wraps a Fastify reply for sending Server-Sent Events. `onGone` is called once the HTTP response has
   * closed.
   */
  constructor(reply: FastifyReply, onGone: () => void) {
    super(reply.request.raw, reply.raw, onGone);
    this.#reply = reply;
  }

  override get hasResponded(): boolean {
    return this.#reply.sent;
  }

  override respond(status: number, head: Head): unknown {
    return this.#reply.code(status).headers(head).send();
  }

  /** Rejects the request by throwing, so that Fastify's error handler responds with the error's `status`. */
  override refuse(failure: JangadaError): never {
    throw failure;
  }

  /**
   * Ends the SSE stream and closes its connection, when the Fastify server shuts down. If the connection
   * stayed open, it would delay the shutdown, or the client would reuse it and get a 503.
   */
  hangUp(): void {
    const raw: ServerResponse | Http2ServerResponse = this.#reply.raw;
    const { socket } = raw;
    this.end();
    if (this.isGone) return;
    if (raw instanceof Http2ServerResponse) {
      const { session } = raw.stream;
      if (session?.destroyed !== false) return;
      session.goaway();
      // Get the HTTP/2 session's real socket, to destroy it after a timeout. `session.destroy()` is not
      // enough, because it waits forever for an unresponsive client. `session.socket` is only a proxy that
      // forbids `destroy`, but calling `setMaxListeners` on it returns the real socket.
      const connection = session.socket.setMaxListeners(0);
      setTimeout(() => connection.destroy(), HTTP2_HANG_UP_MS).unref();
    } else {
      socket?.end();
      setTimeout(() => socket?.destroy(), HANG_UP_MS).unref();
    }
  }

  protected override open(): void {
    const reply = this.#reply;
    const { raw } = reply;
    // Hijack the reply, or Fastify would write a response for a later error or its `handlerTimeout` into the
    // middle of the stream.
    reply.code(200).headers(STREAM_HEADERS).hijack();
    if (raw instanceof Http2ServerResponse) dropConnectionHeader(raw);
    reply.sse.sendHeaders();
  }

  protected override close(): void {
    this.#reply.sse.close();
  }
}

/**
 * Suppresses the `Connection` header that @fastify/sse sets. HTTP/2 forbids it (RFC 9113, 8.2.2), and Node
 * would print a warning.
 */
function dropConnectionHeader(response: Http2ServerResponse): void {
  const setHeader = response.setHeader.bind(response);
  response.setHeader = (name, value) => (name === "Connection" ? undefined : setHeader(name, value));
}
