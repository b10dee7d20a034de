/** A node with workers listens in its own process, and hands each connection to a worker before a byte of it is read. */
import type { Server, Socket } from "node:net";

export type PortName = "MQTT" | "MQTTS" | "HTTP" | "HTTPS";

export interface Bound {
  /** As the settings have it; `address` is the IP address. */
  readonly host: string;
  readonly address: string;
  readonly port: number;
}

/** The side of the node's own process. */
export interface HandingOut {
  /** `servers` listen, one for each address. */
  opened(name: PortName, bound: Bound, servers: readonly Server[], use: PortUse): void;
  /** Passes the paused socket to a worker and destroys it, or calls `keep`, after which this process serves it. */
  give(name: PortName, socket: Socket, keep: () => void): void;
}

/** How connections get into a port, other than by its first servers. */
export interface PortUse {
  /** `waitedMs` is the time that the socket has spent in the node's own process. */
  adopt(socket: Socket, waitedMs: number): void;
  /** Makes a server for this port, which does not listen yet. */
  create(): Server;
  /** For the errors of such a server. */
  readonly onError: (error: Error) => void;
}

/** A worker's side, which takes the place of listening. */
export interface HandedIn {
  open(name: PortName, use: PortUse): Bound;
}

export interface Sharing {
  readonly handingOut?: HandingOut;
  readonly handedIn?: HandedIn;
}
