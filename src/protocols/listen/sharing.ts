/**
 * Defines how a node shares its ports with worker processes. The main process listens, and normally hands
 * each connection to a worker before reading from it. A worker can also borrow a listening socket and accept
 * connections itself.
 */
import type { Server, Socket } from "node:net";

export type PortName = "MQTT" | "MQTTS" | "HTTP" | "HTTPS";

export interface BoundAddress {
  /** The host as configured, which may be a name. `address` is the bound IP address. */
  readonly host: string;
  readonly address: string;
  readonly port: number;
}

/** The main process's interface for distributing accepted connections to workers. */
export interface ConnectionDispatcher {
  /** Called when a port has been opened. `servers` holds one listening server per bound address. */
  opened(name: PortName, bound: BoundAddress, servers: readonly Server[], use: PortUse): void;
  /**
   * Assigns a new, paused client connection to a process. Normally the socket is passed to a worker, and this
   * process's handle is closed. If the main process must serve the client itself, `keep` is called instead.
   */
  give(name: PortName, socket: Socket, keep: () => void): void;
}

/**
 * Lets a process serve an MQTT or HTTP port that it shares with the node's other processes. It can take over
 * a connection that another process accepted, or create a server to accept connections itself.
 */
export interface PortUse {
  /**
   * Accepts a socket from another process. `waitedMs` is how long it has already waited in the main process.
   */
  adopt(socket: Socket, waitedMs: number): void;
  /** Creates an additional server for this port. The server is not yet listening. */
  create(): Server;
  /** The error handler for servers returned by `create`. */
  readonly onError: (error: Error) => void;
}

/** A worker's interface for receiving connections from the main process instead of listening itself. */
export interface ConnectionReceiver {
  open(name: PortName, use: PortUse): BoundAddress;
}

export interface PortSharing {
  readonly handingOut?: ConnectionDispatcher;
  readonly handedIn?: ConnectionReceiver;
}
