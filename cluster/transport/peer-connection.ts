/**
 * Wraps an inbound or outbound peer socket. It splits the input into frames, combines output buffers into one
 * write, and reports the close exactly once.
 */
import { ClusterError } from "../base/errors.ts";
import { FrameDecoder, HANDSHAKE_BODY_BYTES_MAX, type WireFrame } from "./frame-codec.ts";
import type { PeerSocket } from "./peer-sockets.ts";

export interface ConnectionEvents {
  /** Called whenever data arrives, even if it is only part of a frame. */
  onHeard(): void;
  /** Called for each received frame. It may throw `peer_frame`, which closes the connection. */
  onFrame(frame: WireFrame): void;
  /** Called when the socket's write buffer is empty again. */
  onDrain(): void;
  /** Called when the connection has closed. No other event follows. */
  onClose(reason: Error): void;
}

export class PeerConnection {
  receivedBytes = 0;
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

  /** Whether the connection has failed or closed, and so delivers no more frames. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** Whether the socket's write buffer is empty. */
  get isIdle(): boolean {
    return this.#socket.writableLength === 0;
  }

  /** Sets the maximum size of incoming frames. Used to raise the limit once the peer is authenticated. */
  allow(bodyBytesMax: number): void {
    this.#decoder.allow(bodyBytesMax);
  }

  /**
   * Sends the buffers in a single write. Returns false if the caller should wait for `onDrain` before writing
   * more.
   */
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

  /** Destroys the connection immediately. `onClose` is called afterwards with the reason. */
  fail(reason: Error): void {
    this.#isOver = true;
    this.#reason ??= reason;
    this.#socket.destroy();
  }

  #read(chunk: Buffer): void {
    if (this.#isOver) return;
    this.receivedBytes += chunk.length;
    this.#events.onHeard();
    this.#decoder.push(chunk);
    while (!this.#isOver && this.#takeFrame());
  }

  /**
   * Decodes and delivers the next frame. Returns false if no complete frame is left. Closes the connection if
   * the decoder or the handler finds the frame malformed.
   */
  #takeFrame(): boolean {
    try {
      const frame = this.#decoder.next();
      if (frame !== null) this.#events.onFrame(frame);
      return frame !== null;
    } catch (error) {
      // Rethrow anything but a malformed-frame error, because it is a fault in this node and not in the peer.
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
