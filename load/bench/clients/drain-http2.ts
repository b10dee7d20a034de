/**
 * Opens event streams on one HTTP/2 connection, and discards their data. Node's client would use more CPU than the
 * server, so this one uses large flow-control windows and parses only frame headers (RFC 9113, 4.1).
 */

import { drainSocket } from "../../lib/drain-socket.ts";
import type { Address } from "../../lib/server.ts";

const PREFACE = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
const Frame = { Data: 0, Headers: 1, Reset: 3, Settings: 4, WindowUpdate: 8 } as const;
const Flag = { EndStream: 1, Ack: 1, EndHeaders: 4 } as const;
const HEAD_BYTES = 9;
const INITIAL_WINDOW_SETTING = Buffer.from([0, 4]);
const WINDOW_BYTES = 2 ** 30;

export interface Http2DrainHandlers {
  /** Called with the payload length of each DATA frame. */
  readonly onBytes: (length: number) => void;
  /** Called when a stream or the connection ends. */
  readonly onClose: () => void;
}

function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

function frame(type: number, flags: number, stream: number, ...parts: Buffer[]): Buffer {
  const payload = Buffer.concat(parts);
  return Buffer.concat([
    uint32(payload.length).subarray(1),
    Buffer.from([type, flags]),
    uint32(stream),
    payload,
  ]);
}

/** Encodes an HPACK string: its length as an integer with a 7-bit prefix, then its bytes (RFC 7541, 5.1 and 5.2). */
function literal(text: string): number[] {
  const length = [Math.min(text.length, 127)];
  if (text.length >= 127) {
    let rest = text.length - 127;
    for (; rest >= 128; rest >>= 7) length.push(128 + (rest % 128));
    length.push(rest);
  }
  return [...length, ...Buffer.from(text)];
}

/** Encodes a header field as a literal with a new name (RFC 7541, 6.2.2). */
function field([name, value]: [string, string]): Buffer {
  return Buffer.from([0, ...literal(name), ...literal(value)]);
}

/** Returns a function that parses incoming chunks, and calls `onFrame` with each frame header. */
function frameReader(onFrame: (head: Buffer) => void): (buffer: Buffer, length: number) => void {
  const head = Buffer.alloc(HEAD_BYTES);
  let [headBytes, skip] = [0, 0];
  return (buffer, length) => {
    let at = skip;
    while (at < length) {
      head[headBytes++] = buffer[at++] ?? 0;
      if (headBytes < HEAD_BYTES) continue;
      headBytes = 0;
      at += head.readUIntBE(0, 3);
      onFrame(head);
    }
    skip = at - length;
  };
}

/** Resolves once all `count` streams have a response. A refused stream ends, which calls `onClose`. */
export async function drainHttp2(
  address: Address,
  path: string,
  count: number,
  { onBytes, onClose }: Http2DrainHandlers,
): Promise<void> {
  let [answered, unacknowledged] = [0, 0];
  let allAnswered = (): void => undefined;
  const read = frameReader((head) => {
    const [length, type, flags = 0] = [head.readUIntBE(0, 3), head[3], head[4]];
    if (type === Frame.Settings && flags !== Flag.Ack) socket.write(frame(Frame.Settings, Flag.Ack, 0));
    if (type === Frame.Headers && ++answered === count) allAnswered();
    if (type === Frame.Reset || (type === Frame.Data && flags & Flag.EndStream)) onClose();
    if (type !== Frame.Data) return;
    onBytes(length);
    unacknowledged += length;
    if (unacknowledged < WINDOW_BYTES / 2) return;
    socket.write(frame(Frame.WindowUpdate, 0, 0, uint32(unacknowledged)));
    unacknowledged = 0;
  });
  const socket = await drainSocket(address, { onBytes: read, onClose }, ["h2"]);
  const fields = Object.entries({
    ":method": "GET",
    ":scheme": "https",
    ":authority": `${address.host}:${address.port}`,
    ":path": path,
    accept: "text/event-stream",
  }).map(field);
  const requests = Array.from({ length: count }, (_, nth) =>
    frame(Frame.Headers, Flag.EndStream | Flag.EndHeaders, 2 * nth + 1, ...fields),
  );
  const settings = frame(Frame.Settings, 0, 0, INITIAL_WINDOW_SETTING, uint32(WINDOW_BYTES));
  socket.write(
    Buffer.concat([PREFACE, settings, frame(Frame.WindowUpdate, 0, 0, uint32(WINDOW_BYTES)), ...requests]),
  );
  await new Promise<void>((resolve, reject) => {
    allAnswered = resolve;
    socket.once("close", () =>
      reject(new Error("the connection was closed before its streams were answered")),
    );
  });
}
