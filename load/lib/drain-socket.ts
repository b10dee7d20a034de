/**
 * A socket that is only drained: all of them read into one buffer, so that a byte costs nothing but its copy out of the kernel. The
 * bytes are valid until the callback returns.
 */
import type { OnReadOpts, Socket } from "node:net";
import type { Address } from "./server.js";
import { dial, openEvent } from "./tls.js";

const sharedBuffer = Buffer.allocUnsafeSlow(1024 * 1024);

export interface DrainHandlers {
  /** The bytes lie at the front of `buffer`, `length` of them. */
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
