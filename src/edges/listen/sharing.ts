/** A node with workers listens in its own process, and hands each connection to a worker before a byte of it is read. */
import type { Socket } from "node:net";

export type PortName = "MQTT" | "MQTTS" | "HTTP" | "HTTPS";

export interface Bound {
  /** As the settings have it; `address` is the IP address. */
  readonly host: string;
  readonly address: string;
  readonly port: number;
}

/** The side of the node's own process. */
export interface HandingOut {
  opened(name: PortName, bound: Bound): void;
  /** Passes the paused socket to a worker and destroys it, or calls `keep`, after which this process serves it. */
  give(name: PortName, socket: Socket, keep: () => void): void;
}

/** A worker's side, which takes the place of listening. */
export interface HandedIn {
  /** `waitedMs` is the time that the socket has spent in the node's own process. */
  open(name: PortName, accept: (socket: Socket, waitedMs: number) => void): Bound;
}

export interface Sharing {
  readonly handingOut?: HandingOut;
  readonly handedIn?: HandedIn;
}
