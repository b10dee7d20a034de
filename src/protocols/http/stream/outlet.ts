/** Where the bytes of one event stream go: the socket of an HTTP/1 connection, or one stream of an HTTP/2 connection. */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Writable } from "node:stream";
import { Http2Response } from "../http2-exchange.js";

export interface Outlet {
  /** Takes the body's bytes past Node's response. Its buffer and its `drain` belong to this stream alone. */
  readonly wire: Writable;
  /** Whether the bytes need the framing of HTTP/1.1's chunks. */
  readonly isChunked: boolean;
  readonly isEncrypted: boolean;
  readonly address: string;
  readonly protocol: "HTTP/1.0" | "HTTP/1.1" | "HTTP/2";
  /** Follows the end of the response: closes a connection that served only this stream. */
  hangUp(): void;
  /** Drops the unsent bytes and breaks the stream off. Other streams of an HTTP/2 connection go on. */
  abort(): void;
}

function addressOf({ remoteAddress, remotePort }: Pick<Socket, "remoteAddress" | "remotePort">): string {
  return `${remoteAddress ?? "?"}:${remotePort ?? 0}`;
}

class SocketOutlet implements Outlet {
  readonly wire: Socket;
  readonly isChunked: boolean;
  readonly isEncrypted: boolean;
  readonly address: string;

  constructor(request: IncomingMessage, socket: Socket) {
    this.wire = socket;
    this.isChunked = request.httpVersionMinor > 0;
    this.isEncrypted = "encrypted" in socket;
    this.address = addressOf(socket);
  }

  get protocol(): Outlet["protocol"] {
    return this.isChunked ? "HTTP/1.1" : "HTTP/1.0";
  }

  hangUp(): void {
    this.wire.end();
  }

  abort(): void {
    this.wire.destroy();
  }
}

class Http2Outlet implements Outlet {
  readonly wire: Writable;
  readonly isChunked = false;
  readonly isEncrypted = true;
  readonly address: string;
  readonly protocol = "HTTP/2";
  readonly #response: Http2Response;

  constructor(response: Http2Response) {
    this.wire = response.stream;
    this.address = addressOf(response.socket);
    this.#response = response;
  }

  hangUp(): void {
    // The end of the response closes the stream, and the connection serves others.
  }

  abort(): void {
    this.#response.destroy();
  }
}

/** `null` if the client has left. */
export function outletOf(request: IncomingMessage, response: ServerResponse): Outlet | null {
  if (response instanceof Http2Response) return response.stream.writable ? new Http2Outlet(response) : null;
  const { socket } = response;
  return response.destroyed || socket === null || socket.destroyed ? null : new SocketOutlet(request, socket);
}
