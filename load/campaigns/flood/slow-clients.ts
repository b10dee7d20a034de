/**
 * Clients that stop in the middle of a transfer for a few seconds, so that the node has to buffer it. Each function
 * resolves with whether the node completed the transfer.
 */
import { request } from "node:http";
import { connect } from "node:net";
import { PUBACK, publishPacket } from "../../lib/mqtt-packets.ts";
import { connectMqtt } from "../../lib/mqtt-socket.ts";
import type { Address } from "../../lib/server.ts";
import { delay } from "../../lib/support.ts";

/** A stall is shorter than the ten seconds after which a node may drop an upload or a response as too slow. */
const STALL_MS = 8_000;
/** A reader gives up after this long, and counts as refused. */
const READ_MS_MAX = 60_000;
const LAST_BYTES = 1_000;
/** A reader of a stream leaves once it has received this much, which is more than the kernel buffers for it. */
const STREAM_BYTES = 8_000_000;

/** Sends the headers at once, most of the body after `lateMs`, and the rest after the stall. */
export function uploadOverHttp(
  { host, port }: Address,
  path: string,
  payload: Buffer,
  lateMs = 0,
): Promise<boolean> {
  const headers = { "content-length": payload.length };
  const upload = request({ host, port, path, headers, method: "POST", agent: false });
  upload.flushHeaders();
  void delay(lateMs).then(() => upload.write(payload.subarray(0, -LAST_BYTES)));
  void delay(STALL_MS).then(() => upload.end(payload.subarray(-LAST_BYTES)));
  return new Promise<boolean>((resolve) => {
    upload.once("response", ({ statusCode }) => resolve(statusCode === 201));
    upload.on("error", () => resolve(false));
  }).finally(() => upload.destroy());
}

export function uploadOverMqtt(node: Address, topic: string, payload: Buffer): Promise<boolean> {
  const packet = publishPacket(topic, payload, 1);
  return new Promise((resolve) => {
    let isAcknowledged = false;
    const connecting = connectMqtt({
      ...node,
      clientId: "",
      onPacket(firstByte) {
        isAcknowledged = firstByte >> 4 === PUBACK;
        void connecting.then(({ socket }) => socket.destroy());
      },
      onClose: () => resolve(isAcknowledged),
    });
    connecting.then(
      async ({ socket }) => {
        socket.write(packet.subarray(0, -LAST_BYTES));
        await delay(STALL_MS);
        socket.write(packet.subarray(-LAST_BYTES));
      },
      () => resolve(false),
    );
  });
}

/** Opens an event stream, and begins to read it `stallMs` late. */
export async function readStreamLate(node: Address, path: string, stallMs = STALL_MS): Promise<boolean> {
  let bytes = 0;
  await readLate(node, [path], stallMs, (data) => {
    bytes += data.length;
    return bytes < STREAM_BYTES;
  });
  return bytes >= STREAM_BYTES;
}

/** Sends a request `count` times on one connection, and begins to read the responses late. */
export async function readResponsesLate(node: Address, path: string, count: number): Promise<boolean> {
  const statusLine = "HTTP/1.1 200 ";
  let [successes, tail] = [0, ""];
  await readLate(node, Array<string>(count).fill(path), STALL_MS, (data) => {
    const text = tail + data.toString("latin1");
    successes += text.split(statusLine).length - 1;
    tail = text.slice(1 - statusLine.length);
    return true;
  });
  return successes === count;
}

/** Pipelines GET requests, stalls when the first response begins, and then reads until the connection ends or `onData` returns false. */
async function readLate(
  node: Address,
  paths: string[],
  stallMs: number,
  onData: (data: Buffer) => boolean,
): Promise<void> {
  const socket = connect(node).on("error", () => undefined);
  const closed = new Promise((resolve) => socket.once("close", resolve));
  for (const [nth, path] of paths.entries()) {
    const connection = nth === paths.length - 1 ? "close" : "keep-alive";
    socket.write(`GET ${path} HTTP/1.1\r\nhost: ${node.host}\r\nconnection: ${connection}\r\n\r\n`);
  }
  const timer = setTimeout(() => socket.destroy(), READ_MS_MAX);
  await Promise.race([closed, new Promise((resolve) => socket.once("readable", resolve))]);
  await delay(stallMs);
  socket.on("data", (data: Buffer) => onData(data) || socket.destroy()).resume();
  await closed;
  clearTimeout(timer);
}
