/** Writes an event stream to a response of Node's HTTP or HTTP/2 server. */
import type { IncomingMessage, ServerResponse } from "node:http";
import { EventStreamOutlet, type Head, STREAM_HEADERS } from "./outlet.js";

export class NodeOutlet extends EventStreamOutlet {
  readonly #response: ServerResponse;
  readonly #isHttp1: boolean;
  /** Whether the HTTP response has closed, because it has finished or the client has disconnected. */
  protected isGone = false;

  constructor(request: IncomingMessage, response: ServerResponse, onGone = (): void => undefined) {
    super();
    this.#response = response;
    this.#isHttp1 = request.httpVersionMajor === 1;
    const leave = (): void => {
      this.isGone = true;
      this.leave();
      queueMicrotask(onGone);
    };
    response.once("close", leave).on("drain", this.drained);
    // Handle a client that has already disconnected, for example while the app was authenticating it. The
    // `close` event may then have fired before the listener above was added.
    if (response.destroyed || request.socket?.destroyed) leave();
  }

  get hasResponded(): boolean {
    return this.#response.headersSent;
  }

  respond(status: number, head: Head, body = ""): unknown {
    this.#response.writeHead(status, head);
    return this.#response.end(body);
  }

  protected open(): void {
    // Disable HTTP/1 keep-alive. Otherwise the client would keep reconnecting over the same connection to a
    // server that is shutting down, and prevent it from exiting.
    this.#response.writeHead(200, { ...STREAM_HEADERS, ...(this.#isHttp1 && { connection: "close" }) });
    this.startHeartbeat();
  }

  protected send(text: string): boolean {
    return this.#response.write(text);
  }

  protected close(): void {
    this.#response.end();
  }
}
