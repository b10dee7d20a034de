/**
 * Many idle event streams: opened as fast as the server answers them, and held.
 *
 *   connect {host, port, count, presences} -> seconds until every stream has answered 200, and every presence has arrived
 */

import { drainSocket } from "../../lib/drain-socket.js";
import { serveCommands } from "../../lib/loader.js";
import { presencePath } from "../../lib/presence.js";
import type { Address } from "../../lib/server.js";
import { openSse } from "../../lib/sse-stream.js";
import { inParallel } from "../../lib/support.js";

export interface SseConnectArgs extends Address {
  readonly count: number;
  /** Each stream holds a presence on a topic of its own below this; `null` for none. */
  readonly presences: string | null;
}

/** Requests under way at a time. */
const WIDTH = 200;
const GRACE_SECONDS = 10;
const PATH = "/stream?topic=news";

function open(address: Address, path: string): Promise<void> {
  const head = `GET ${path} HTTP/1.1\r\nHost: ${address.host}:${address.port}\r\nAccept: text/event-stream\r\n\r\n`;
  return new Promise((resolve, reject) => {
    // Only the first bytes settle the promise.
    const onBytes = (buffer: Buffer, length: number): void => {
      const status = buffer.toString("latin1", 0, Math.min(length, 12));
      if (status === "HTTP/1.1 200") resolve();
      else reject(new Error(`stream answered ${status}`));
    };
    const onClose = (): void => reject(new Error("stream closed without an answer"));
    drainSocket(address, { onBytes, onClose }).then((socket) => socket.write(head), reject);
  });
}

/** Counts the arrivals below the prefix, as a page that shows who is online does. */
async function watch(
  address: Address,
  prefix: string,
  count: number,
): Promise<{ readonly all: Promise<void> }> {
  const topics = new Set<string>();
  let arrived = (): void => undefined;
  const all = new Promise<void>((resolve) => {
    arrived = resolve;
  });
  await openSse(address, `/stream?topic=${encodeURIComponent(`${prefix}/+`)}`, null, {
    onEvent: ({ event, data }) => {
      if (event !== undefined || data === "") return;
      if (topics.add((JSON.parse(data) as { topic: string }).topic).size === count) arrived();
    },
    onClose: () => undefined,
  });
  return { all };
}

serveCommands({
  connect: async ({ host, port, count, presences }: SseConnectArgs) => {
    const address = { host, port };
    const watcher = presences === null ? null : await watch(address, presences, count);
    const startedAt = performance.now();
    await inParallel(count, WIDTH, (at) =>
      open(address, presences === null ? PATH : presencePath(`${presences}/${at}`, GRACE_SECONDS)),
    );
    await watcher?.all;
    return (performance.now() - startedAt) / 1000;
  },
});
