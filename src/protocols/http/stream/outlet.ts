/**
 * Abstracts the transport of an event stream: either an HTTP/1 socket, or one stream of an HTTP/2 connection.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Writable } from "node:stream";
import { Http2Probe, type LinkProbe, TcpProbe } from "../../../base/runtime/link-probe.ts";
import { Http2Response } from "../http2-exchange.ts";

export interface StreamOutlet {
  /**
   * The socket or HTTP/2 stream to which the body is written directly, bypassing Node's response object. Its
   * buffer and `drain` event are not shared with other event streams.
   */
  readonly wire: Writable;
  /** Whether the body uses HTTP/1.1 chunked encoding. */
  readonly isChunked: boolean;
  readonly isEncrypted: boolean;
  readonly address: string;
  readonly protocol: "HTTP/1.0" | "HTTP/1.1" | "HTTP/2";
  /** Creates a probe that tells whether written bytes have reached the client. */
  createProbe(): LinkProbe | undefined;
  /** Closes the connection if it serves only this event stream. Call it after ending the response. */
  hangUp(): void;
  /**
   * Aborts the event stream and discards its unsent bytes. Other streams on an HTTP/2 connection are
   * unaffected.
   */
  abort(): void;
}

function addressOf({ remoteAddress, remotePort }: Pick<Socket, "remoteAddress" | "remotePort">): string {
  return `${remoteAddress ?? "?"}:${remotePort ?? 0}`;
}

class SocketOutlet implements StreamOutlet {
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

  get protocol(): StreamOutlet["protocol"] {
    return this.isChunked ? "HTTP/1.1" : "HTTP/1.0";
  }

  createProbe(): LinkProbe {
    return new TcpProbe(this.wire);
  }

  hangUp(): void {
    this.wire.end();
  }

  abort(): void {
    this.wire.destroy();
  }
}

class Http2Outlet implements StreamOutlet {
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

  createProbe(): LinkProbe | undefined {
    const { session } = this.#response.stream;
    return session && new Http2Probe(session);
  }

  hangUp(): void {
    // Nothing to do: ending the response closes the HTTP/2 stream, and the connection stays open for others.
  }

  abort(): void {
    this.#response.destroy();
  }
}

/** Returns the transport for an event stream's response, or `null` if the client has disconnected. */
export function outletOf(request: IncomingMessage, response: ServerResponse): StreamOutlet | null {
  if (response instanceof Http2Response) return response.stream.writable ? new Http2Outlet(response) : null;
  const { socket } = response;
  return response.destroyed || socket === null || socket.destroyed ? null : new SocketOutlet(request, socket);
}
