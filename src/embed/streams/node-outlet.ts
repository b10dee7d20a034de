/** Writes an event stream to a response of Node's HTTP or HTTP/2 server. */
import type { IncomingMessage, ServerResponse } from "node:http";
import { EventStreamOutlet, type Head, STREAM_HEADERS } from "./outlet.js";

export class NodeOutlet extends EventStreamOutlet {
  readonly #response: ServerResponse;
  readonly #isHttp1: boolean;
  /** Whether the response has closed, and no longer holds a connection. */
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
    // The client may already have disconnected while the app was authenticating it.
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
