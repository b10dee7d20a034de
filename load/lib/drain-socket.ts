/**
 * A socket for cheap reading. All such sockets share one buffer, so that a read allocates nothing.
 * The bytes are valid only until the callback returns.
 */
import type { OnReadOpts, Socket } from "node:net";
import type { Address } from "./server.ts";
import { dial, openEvent } from "./tls.ts";

const sharedBuffer = Buffer.allocUnsafeSlow(1024 * 1024);

export interface DrainHandlers {
  /** The data is in the first `length` bytes of `buffer`. */
  readonly onBytes: (buffer: Buffer, length: number) => void;
  readonly onClose: (error: Error | undefined) => void;
}

/** Connects; resolves once the connection is up. Rejects when it is refused. */
export function drainSocket(
  address: Address,
  handlers: DrainHandlers,
  ALPNProtocols?: string[],
): Promise<Socket> {
  const onread: OnReadOpts = {
    buffer: sharedBuffer,
    callback: (length) => {
      handlers.onBytes(sharedBuffer, length);
      return true;
    },
  };
  return new Promise((resolve, reject) => {
    let failure: Error | undefined;
    const socket = dial(address, { onread, ALPNProtocols });
    socket.on("error", (error) => {
      failure = error;
      reject(error);
    });
    socket.once("close", () => handlers.onClose(failure));
    socket.once(openEvent(address), () => resolve(socket));
  });
}
