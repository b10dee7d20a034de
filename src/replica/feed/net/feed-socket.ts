/** Adapts a network socket to `FeedSocket`, the byte stream between a Raft member and an edge server. */
import type { Duplex } from "node:stream";
import type { FeedSocket } from "../link.ts";

/**
 * How long a closing socket may take to flush before it is destroyed. The other side may be frozen and never
 * read the last bytes.
 */
const LINGER_MS = 1_000;

/**
 * Wraps the socket over which a Raft member sends log entries to an edge server.
 *
 * `isHeldBack` delays each write until `process.nextTick`. That gives the member time to apply an entry
 * before it goes out. If the entry revokes the edge server's access, the socket is closed and the entry is
 * never sent.
 */
export function feedSocketOf(socket: Duplex, isHeldBack = false): FeedSocket {
  let reason = "the connection was closed";
  socket.on("error", ({ code, message }: NodeJS.ErrnoException) => {
    reason = `the connection broke (${code ?? message})`;
  });
  return {
    listen({ onData, onDrain, onClose }): void {
      socket.on("data", onData).on("drain", onDrain);
      socket.on("end", () => socket.destroy()).on("close", () => onClose(reason));
      socket.resume();
    },
    write(parts): void {
      socket.cork();
      for (const part of parts) socket.write(part);
      if (isHeldBack) process.nextTick(() => socket.uncork());
      else socket.uncork();
    },
    get queuedBytes(): number {
      return socket.writableLength;
    },
    pause: () => void socket.pause(),
    resume: () => void socket.resume(),
    close(): void {
      socket.end(() => socket.destroy());
      setTimeout(() => socket.destroy(), LINGER_MS).unref();
    },
  };
}
