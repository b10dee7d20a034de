/**
 * A socket that carries frames, for dialer and acceptor alike. Splits the input into frames, joins the output into one
 * write, and reports its end exactly once.
 */
import { ClusterError } from "../base/errors.js";
import { FrameDecoder, HANDSHAKE_BODY_BYTES_MAX, type WireFrame } from "./frame-codec.js";
import type { PeerSocket } from "./peer-sockets.js";

export interface ConnectionEvents {
  /** Bytes arrived, possibly only part of a frame. */
  onHeard(): void;
  /** May throw `peer_frame`, which ends the connection. */
  onFrame(frame: WireFrame): void;
  /** The socket's write buffer is empty again. */
  onDrain(): void;
  /** The connection closed; the last event. */
  onClose(reason: Error): void;
}

export class PeerConnection {
  readonly #socket: PeerSocket;
  readonly #events: ConnectionEvents;
  readonly #decoder = new FrameDecoder(HANDSHAKE_BODY_BYTES_MAX);
  #reason: Error | null = null;
  #isOver = false;

  constructor(socket: PeerSocket, events: ConnectionEvents) {
    this.#socket = socket;
    this.#events = events;
    socket.on("data", (chunk: Buffer) => this.#read(chunk));
    socket.on("drain", () => events.onDrain());
    socket.on("error", (error) => this.fail(error));
    socket.once("close", () => {
      this.#isOver = true;
      events.onClose(this.#reason ?? new Error("the other side closed the connection"));
    });
  }

  /** The connection has failed or ended, and delivers no more frames. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** The socket's write buffer is empty. */
  get isIdle(): boolean {
    return this.#socket.writableLength === 0;
  }

  /** Raises the limit on frames once the peer is authenticated. */
  allow(bodyBytesMax: number): void {
    this.#decoder.allow(bodyBytesMax);
  }

  /** Writes the buffers at one go; false when the next should wait for `onDrain`. */
  write(...buffers: readonly Uint8Array[]): boolean {
    if (buffers.length === 1 && buffers[0] !== undefined) return this.#socket.write(buffers[0]);
    let isFree = true;
    this.#socket.cork();
    for (const buffer of buffers) isFree = this.#socket.write(buffer);
    this.#socket.uncork();
    return isFree;
  }

  /** Sends the bytes and then closes; further input is ignored. */
  end(bytes: Uint8Array): void {
    this.#isOver = true;
    this.#socket.end(bytes);
  }

  /** Closes at once; `onClose` follows. */
  fail(reason: Error): void {
    this.#isOver = true;
    this.#reason ??= reason;
    this.#socket.destroy();
  }

  #read(chunk: Buffer): void {
    if (this.#isOver) return;
    this.#events.onHeard();
    this.#decoder.push(chunk);
    while (!this.#isOver && this.#takeFrame());
  }

  /** False when there is no whole frame any more. A frame that is malformed, to the decoder or to the receiver, ends the connection. */
  #takeFrame(): boolean {
    try {
      const frame = this.#decoder.next();
      if (frame !== null) this.#events.onFrame(frame);
      return frame !== null;
    } catch (error) {
      // Any other error is a fault of this node, and not to be taken for the peer's.
      if (!isMalformedFrame(error)) throw error;
      this.fail(error);
      return false;
    }
  }
}

/** Whether a connection ended because the other side sent a malformed frame. */
export function isMalformedFrame(error: unknown): error is ClusterError {
  return error instanceof ClusterError && error.code === "peer_frame";
}
