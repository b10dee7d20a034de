/**
 * Forwards the events of a client's stream to its connection. All streams share the same listeners, which
 * find the connection through a property of the stream. Closures would take over 200 bytes per client.
 */
import type { Duplex } from "node:stream";

export interface StreamListener {
  onStreamData(chunk: Buffer): void;
  onStreamDrain(): void;
  /** Called for each of the events `error`, `end` and `close`. */
  onStreamEnd(): void;
}

const LISTENER = Symbol("listener");

interface ForwardingStream {
  [LISTENER]: StreamListener;
}

/** Calls `listener` for the events of `stream`. A stream can have only one such listener. */
export function forwardEvents(stream: Duplex, listener: StreamListener): void {
  (stream as Duplex & ForwardingStream)[LISTENER] = listener;
  stream.on("data", onData).on("drain", onDrain).on("error", onEnd).on("end", onEnd).on("close", onEnd);
}

function onData(this: ForwardingStream, chunk: Buffer): void {
  this[LISTENER].onStreamData(chunk);
}

function onDrain(this: ForwardingStream): void {
  this[LISTENER].onStreamDrain();
}

function onEnd(this: ForwardingStream): void {
  this[LISTENER].onStreamEnd();
}
