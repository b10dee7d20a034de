/** The response of one stream. @fastify/sse negotiates it, and sends its head and its heartbeats; the events are written here. */
import type { ServerResponse } from "node:http";
import { Http2ServerResponse } from "node:http2";
import type {} from "@fastify/sse";
import type { FastifyReply } from "fastify";
import type { JangadaError } from "jangada";
import { NodeOutlet } from "../streams/node-outlet.js";
import { type Head, STREAM_HEADERS } from "../streams/outlet.js";

/** How long the last bytes may take when the app closes. */
const HANG_UP_MS = 1_000;
/** Longer, because the connection may carry other requests. */
const HTTP2_HANG_UP_MS = 5_000;

export class FastifyOutlet extends NodeOutlet {
  readonly #reply: FastifyReply;

  /** `onGone` is called when the response no longer holds a connection. */
  constructor(reply: FastifyReply, onGone: () => void) {
    super(reply.request.raw, reply.raw, onGone);
    this.#reply = reply;
  }

  override get isAnswered(): boolean {
    return this.#reply.sent;
  }

  override answer(status: number, head: Head): unknown {
    return this.#reply.code(status).headers(head).send();
  }

  /** Fastify's error handler answers with the error's `status`. */
  override refuse(failure: JangadaError): never {
    throw failure;
  }

  /** Closes the connection too: a closing Fastify would wait for it, or answer the reader's next request on it with 503. */
  hangUp(): void {
    const raw: ServerResponse | Http2ServerResponse = this.#reply.raw;
    const { socket } = raw;
    this.end();
    if (this.isGone) return;
    if (raw instanceof Http2ServerResponse) {
      const { session } = raw.stream;
      if (session?.destroyed !== false) return;
      session.goaway();
      // A session that its server has closed waits without a limit for a peer that no longer answers, even after `session.destroy()`.
      // `session.socket` is a proxy without `destroy`, but an emitter's setter returns the socket itself.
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
    // Otherwise Fastify answers a later failure or its `handlerTimeout` in the middle of the stream.
    reply.code(200).headers(STREAM_HEADERS).hijack();
    if (raw instanceof Http2ServerResponse) dropConnectionHeader(raw);
    reply.sse.sendHeaders();
  }

  protected override close(): void {
    this.#reply.sse.close();
  }
}

/** HTTP/2 forbids this header of @fastify/sse (RFC 9113, 8.2.2), and Node prints a warning about it. */
function dropConnectionHeader(response: Http2ServerResponse): void {
  const setHeader = response.setHeader.bind(response);
  response.setHeader = (name, value) => (name === "Connection" ? undefined : setHeader(name, value));
}
