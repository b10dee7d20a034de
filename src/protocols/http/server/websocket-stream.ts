/**
 * Adapts a WebSocket to a byte stream, sending one binary message per write. Message boundaries are ignored
 * (MQTT-6.0.0-2), and a text message closes the connection (MQTT-6.0.0-1). `WebSocketReader` reads the data. The `ws`
 * library performs the opening and closing handshakes, and writes the frames.
 */
import type { IncomingMessage } from "node:http";
import { Duplex } from "node:stream";
import { WebSocket, type WebSocketServer } from "ws";
import type { ErrorCode } from "../../../base/errors.ts";
import type { LayeredStream } from "../../listen/channel.ts";
import { type FrameFault, WebSocketReader } from "./websocket-reader.ts";

/** The WebSocket close codes that the server uses (RFC 6455, 7.4.1). */
export const CloseCode = {
  Normal: 1000,
  GoingAway: 1001,
  ProtocolError: 1002,
  UnsupportedData: 1003,
  TooBig: 1009,
} as const;

const FAULTS: Readonly<Record<FrameFault, readonly [code: ErrorCode, closeCode: number, reason?: string]>> = {
  text: ["unsupported_media_type", CloseCode.UnsupportedData, "MQTT travels in binary messages"],
  invalid: ["invalid_request", CloseCode.ProtocolError],
  too_large: ["payload_too_large", CloseCode.TooBig],
};

export interface WebSocketStreamOptions {
  readonly socket: Duplex;
  /** The bytes that were received together with the upgrade request. */
  readonly head: Buffer;
  /** Returns the WebSocket close code to send when the server closes the connection cleanly. */
  readonly closeCode: () => number;
  /** Called when the connection is closed because the client violated the protocol. */
  readonly onRefused: (code: ErrorCode) => void;
}

type Done = (error?: Error | null) => void;

/** Responds to a WebSocket upgrade request, and calls `onOpen` with the stream if `server` accepts it. */
export function acceptWebSocket(
  server: WebSocketServer,
  request: IncomingMessage,
  options: WebSocketStreamOptions,
  onOpen: (stream: Duplex & LayeredStream) => void,
): void {
  const control = new ControlSocket(options.socket);
  server.handleUpgrade(request, control, Buffer.alloc(0), (webSocket) =>
    onOpen(new WebSocketStream(webSocket, control, options)),
  );
}

/**
 * The socket that the `ws` library is given. It reads only the control frames that are pushed into it. Its writes go
 * straight to the real socket, so that there is no second queue of unsent data.
 */
class ControlSocket extends Duplex {
  readonly #socket: Duplex;

  constructor(socket: Duplex) {
    super();
    this.#socket = socket;
    this.readable = socket.readable;
    socket.on("error", () => socket.destroy());
    socket.on("end", () => this.push(null));
    socket.on("close", () => this.destroy());
  }

  override write(chunk: Buffer | string, done?: unknown): boolean {
    return this.#socket.write(chunk, done as Done | undefined);
  }

  override cork(): void {
    this.#socket.cork();
  }

  override uncork(): void {
    this.#socket.uncork();
  }

  override _read(): void {
    // `WebSocketStream` decides when the real socket is read.
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: Done): void {
    this.#socket.write(chunk, done);
  }

  override _final(done: Done): void {
    this.#socket.end(done);
  }

  override _destroy(error: Error | null, done: Done): void {
    this.#socket.destroy();
    done(error);
  }
}

class WebSocketStream extends Duplex implements LayeredStream {
  readonly socket: Duplex;
  readonly #webSocket: WebSocket;
  readonly #options: Pick<WebSocketStreamOptions, "closeCode" | "onRefused">;
  readonly #reader: WebSocketReader;
  #isPongUnsent = false;
  /** The payload of the latest ping that arrived while a pong was unsent. */
  #latestPing: Buffer | null = null;
  #isWanted = true;
  #hasEnded = false;

  constructor(
    webSocket: WebSocket,
    control: ControlSocket,
    { socket, head, closeCode, onRefused }: WebSocketStreamOptions,
  ) {
    super();
    this.socket = socket;
    this.#webSocket = webSocket;
    this.#options = { closeCode, onRefused };
    this.#reader = new WebSocketReader({
      data: (bytes) => {
        if (!this.#hasEnded) this.#isWanted = this.push(bytes);
      },
      control: (bytes) => void control.push(bytes),
      failed: (fault) => {
        const [code, ...close] = FAULTS[fault];
        webSocket.close(...close);
        control.end();
        this.#refuse(code);
      },
    });
    // The library reports an invalid close frame with one of its own codes, and has then closed the connection.
    webSocket.on("error", ({ code }: NodeJS.ErrnoException) =>
      code?.startsWith("WS_ERR_") ? this.#refuse("invalid_request") : this.#end(),
    );
    webSocket.on("ping", (payload) => this.#pinged(payload));
    webSocket.on("close", () => this.#closed());
    if (head.length > 0) socket.unshift(head);
    socket.on("data", this.#receive).resume();
  }

  override _read(): void {
    this.#isWanted = true;
    this.socket.resume();
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: Done): void {
    this.#send(chunk, done);
  }

  override _writev(chunks: { chunk: Buffer }[], done: Done): void {
    const last = chunks.length - 1;
    this.socket.cork();
    for (const [index, { chunk }] of chunks.entries()) this.#send(chunk, index === last ? done : undefined);
    this.socket.uncork();
  }

  override _final(done: Done): void {
    this.#webSocket.close(this.#options.closeCode());
    done();
  }

  override _destroy(error: Error | null, done: Done): void {
    this.#hasEnded = true;
    this.#webSocket.terminate();
    done(error);
  }

  #send(chunk: Buffer, done: Done | undefined): void {
    if (this.#webSocket.readyState === WebSocket.OPEN) this.#webSocket.send(chunk, { binary: true }, done);
    // The WebSocket is closing, so discard the bytes without an error. The MQTT server learns of the close
    // when the readable side ends.
    else done?.();
  }

  /** Responds to a ping. While a pong is unsent, only the latest ping gets another (RFC 6455, 5.5.3). */
  #pinged(payload: Buffer): void {
    if (this.#isPongUnsent) {
      // The copy lets go of the network chunk that contains the ping.
      this.#latestPing = Buffer.from(payload);
      return;
    }
    this.#isPongUnsent = true;
    this.#webSocket.pong(payload, false, (error) => {
      const latest = this.#latestPing;
      this.#latestPing = null;
      this.#isPongUnsent = false;
      if (!error && latest !== null) this.#pinged(latest);
    });
  }

  readonly #receive = (chunk: Buffer): void => {
    this.#reader.push(chunk);
    // After the last frame, reading continues so that the end of the connection is noticed.
    if (!this.#isWanted && !this.#reader.isDone) this.socket.pause();
  };

  /** Passes on what a paused socket had received before it closed, and ends the input. */
  #closed(): void {
    const { socket } = this;
    socket.off("data", this.#receive);
    const rest: Buffer | null = socket.readableLength === 0 ? null : socket.read(socket.readableLength);
    if (rest !== null) this.#reader.push(rest);
    this.#end();
  }

  #refuse(code: ErrorCode): void {
    this.#options.onRefused(code);
    this.#end();
  }

  /**
   * Signals to the MQTT server that this WebSocket has no more input. The server responds by closing the
   * connection.
   */
  #end(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.push(null);
  }
}
