/**
 * Passes an edge node's connection from the worker process that received it to the main process. Edge nodes
 * connect with an HTTP upgrade request to copy the replicated state. The request's remote address and headers
 * are preserved, because the main process needs them to authorize it.
 */
import type { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import { pipeline } from "node:stream";
import type { EdgeGate } from "../../protocols/http/context.ts";
import { dialNode, type PrivateAddress } from "./private-port.ts";

export class EdgeRelay implements EdgeGate {
  readonly #node: PrivateAddress;
  readonly #sockets = new Set<Socket>();

  constructor(node: PrivateAddress) {
    this.#node = node;
  }

  checkRequest(): null {
    return null;
  }

  take({ socket, url, rawHeaders }: IncomingMessage): void {
    this.#sockets.add(socket);
    socket.on("error", () => undefined).on("close", () => this.#sockets.delete(socket));
    const fields = rawHeaders.map((text, at) => (at % 2 === 0 ? `${text}: ` : `${text}\r\n`)).join("");
    const relay = (toNode: Socket): void => {
      toNode.write(`GET ${url} HTTP/1.1\r\n${fields}\r\n`, "latin1");
      // Relay bytes both ways between the edge node and the main process. Only one direction uses `pipeline`,
      // which is enough to close both sockets. Using it for both would trigger Node's warning about too many
      // listeners.
      socket.pipe(toNode);
      pipeline(toNode, socket, () => socket.destroy());
    };
    dialNode(this.#node, "edge", socket.remoteAddress).then(relay, () => socket.destroy());
  }

  close(): void {
    for (const socket of this.#sockets) socket.destroy();
  }
}
