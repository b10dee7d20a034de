/** Where the bytes of one event stream go: the socket of an HTTP/1 connection, or one stream of an HTTP/2 connection. */
import type { IncomingMessage, ServerResponse } from "node:http";
import { constants, Http2ServerResponse, type ServerHttp2Stream } from "node:http2";
import type { Socket } from "node:net";
import type { Writable } from "node:stream";

export interface Outlet {
  /** Takes the body's bytes past Node's response. Its buffer and its `drain` belong to this stream alone. */
  readonly wire: Writable;
  /** Whether the bytes need the framing of HTTP/1.1's chunks. */
  readonly isChunked: boolean;
  readonly address: string;
  /** Follows the end of the response: closes a connection that served only this stream. */
  hangUp(): void;
  /** Drops the unsent bytes and breaks the stream off. Other streams of an HTTP/2 connection go on. */
  abort(): void;
}

function addressOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress ?? "?"}:${remotePort ?? 0}`;
}

class SocketOutlet implements Outlet {
  readonly wire: Socket;
  readonly isChunked: boolean;
  readonly address: string;

  constructor(request: IncomingMessage, socket: Socket) {
    this.wire = socket;
    this.isChunked = request.httpVersionMinor > 0;
    this.address = addressOf(socket);
  }

  hangUp(): void {
    this.wire.end();
  }

  abort(): void {
    this.wire.destroy();
  }
}

class Http2Outlet implements Outlet {
  readonly wire: ServerHttp2Stream;
  readonly isChunked = false;
  readonly address: string;

  constructor(request: IncomingMessage, stream: ServerHttp2Stream) {
    this.wire = stream;
    this.address = addressOf(request.socket);
  }

  hangUp(): void {
    // The end of the response closes the stream, and the connection serves others.
  }

  abort(): void {
    this.wire.close(constants.NGHTTP2_CANCEL);
    this.wire.destroy();
  }
}

/** `null` if the client has left. */
export function outletOf(request: IncomingMessage, response: ServerResponse): Outlet | null {
  if (response instanceof Http2ServerResponse)
    return response.stream.destroyed ? null : new Http2Outlet(request, response.stream);
  const { socket } = response;
  return response.destroyed || socket === null || socket.destroyed ? null : new SocketOutlet(request, socket);
}
