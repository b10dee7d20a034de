/** The response of one stream. @fastify/sse negotiates it, and sends its head and its heartbeats; the events are written here. */
import { once } from "node:events";
import type { ServerResponse } from "node:http";
import { Http2ServerResponse } from "node:http2";
import type {} from "@fastify/sse";
import type { FastifyReply } from "fastify";

export const STREAM_HEADERS = {
  "content-type": "text/event-stream",
  // `no-transform` keeps compression, which holds events back, away from the stream.
  "cache-control": "no-store, no-cache, no-transform",
  "x-content-type-options": "nosniff",
} as const;

/** Readers wait between one and two of these before they reconnect, so that they do not all return at once. */
const RETRY_MS = 1_000;
/** How long the last bytes may take when the app closes. */
const HANG_UP_MS = 1_000;
/** Longer, because the connection may carry other requests. */
const HTTP2_HANG_UP_MS = 5_000;

export class Outlet {
  readonly #reply: FastifyReply;
  readonly #over = new AbortController();
  #hasBegun = false;
  #isFull = false;
  #isGone = false;

  /** `onGone` is called when the response no longer holds a connection. */
  constructor(reply: FastifyReply, onGone: () => void) {
    this.#reply = reply;
    const leave = (): void => {
      this.#isGone = true;
      this.#over.abort();
      queueMicrotask(onGone);
    };
    reply.raw.once("close", leave);
    reply.raw.on("drain", () => {
      this.#isFull = false;
    });
    // A reader may leave during the app's login. @fastify/sse misses that, and its heartbeat would never stop.
    if (reply.raw.destroyed || reply.request.raw.socket?.destroyed) leave();
  }

  /** Aborted when nothing more is written. */
  get signal(): AbortSignal {
    return this.#over.signal;
  }

  /** From then on a failure can no longer be answered with a status. */
  get hasBegun(): boolean {
    return this.#hasBegun;
  }

  /** Sends the head first, even with an empty text. */
  write(text: string): void {
    // Fastify may have answered meanwhile, as it does after its `handlerTimeout`.
    if (!this.#hasBegun && this.#reply.sent) this.#over.abort();
    if (this.signal.aborted) return;
    const opening = this.#hasBegun ? "" : this.#begin();
    if (opening + text !== "") this.#isFull = !this.#reply.raw.write(opening + text);
  }

  /** Resolves when the reader can take more, or has left. The `send` of @fastify/sse would wait for ever in the second case. */
  async room(): Promise<void> {
    if (this.#isFull) await once(this.#reply.raw, "drain", { signal: this.signal }).catch(() => undefined);
  }

  /** Even a stream that never began gets status 200, since a browser gives up after any other. It will ask again. */
  readonly end = (): void => {
    this.write("");
    this.#over.abort();
    if (this.#hasBegun) this.#reply.sse.close();
  };

  /** Closes the connection too: a closing Fastify would wait for it, or answer the reader's next request on it with 503. */
  hangUp(): void {
    const raw: ServerResponse | Http2ServerResponse = this.#reply.raw;
    const { socket } = raw;
    this.end();
    if (this.#isGone) return;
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

  #begin(): string {
    const reply = this.#reply;
    const { raw } = reply;
    this.#hasBegun = true;
    // Otherwise Fastify answers a later failure or its `handlerTimeout` in the middle of the stream.
    reply.code(200).headers(STREAM_HEADERS).hijack();
    if (raw instanceof Http2ServerResponse) dropConnectionHeader(raw);
    reply.sse.sendHeaders();
    return `retry: ${Math.round(RETRY_MS * (1 + Math.random()))}\n`;
  }
}

/** HTTP/2 forbids this header of @fastify/sse (RFC 9113, 8.2.2), and Node prints a warning about it. */
function dropConnectionHeader(response: Http2ServerResponse): void {
  const setHeader = response.setHeader.bind(response);
  response.setHeader = (name, value) => (name === "Connection" ? undefined : setHeader(name, value));
}
