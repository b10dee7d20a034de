/** The TCP and DNS calls of the peer transport. No other file of the transport opens sockets. */
import type { LookupAddress } from "node:dns";
import { lookup } from "node:dns/promises";
import { connect, createServer, type Server, type Socket } from "node:net";
import { ClusterError } from "../base/errors.ts";

/** A connection between two nodes. */
export type PeerSocket = Socket;

/** A server that listens for connections from peers. */
export interface PeerServer {
  /** The `host:port` that the server is bound to. */
  readonly address: string;
  /** Stops accepting connections. Resolves once all existing connections have closed. */
  close(): Promise<void>;
}

/** Parses `host:port` or `[IPv6]:port`. Returns `null` if the address is invalid. */
export function parseAddress(address: string): { readonly host: string; readonly port: number } | null {
  const match = /^(?:\[([0-9A-Fa-f:.%\w]+)\]|([^\s:[\]]+)):([0-9]{1,5})$/.exec(address);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  if (host === undefined || port < 1 || port > 65_535) return null;
  return { host, port };
}

/** Formats an address as `host:port`, with brackets around an IPv6 host. */
function formatAddress(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** The IP addresses of a host. The list is never empty. */
export type HostAddresses = LookupAddress[];

/** Resolves a host name to its IP addresses. */
export type PeerNameResolver = (name: string) => Promise<HostAddresses>;

/**
 * Resolves a host name with the system resolver. Rejects with `ENOTFOUND` if the name does not exist, and
 * with `EAI_AGAIN` if no name server responded.
 */
export const resolveName: PeerNameResolver = (name) => lookup(name, { all: true });

/**
 * Starts a TCP connection and returns the socket, whose events report the outcome. `resolve` is not called if
 * `host` is an IP address.
 */
export function connectToPeer(host: string, port: number, resolve: PeerNameResolver): PeerSocket {
  return connect({
    host,
    port,
    noDelay: true,
    // Try each of the host's IP addresses in turn.
    autoSelectFamily: true,
    lookup: (name, _options, done) => {
      resolve(name).then(
        (addresses) => done(null, addresses),
        (error) => done(error, []),
      );
    },
  });
}

/** Listens for peers; port 0 picks a free one. Rejects with `peer_port_taken` or `peer_listen_failed`. */
export function listenForPeers(
  host: string,
  port: number,
  onSocket: (socket: PeerSocket) => void,
  onError: (error: Error) => void,
): Promise<PeerServer> {
  return new Promise((resolve, reject) => {
    const server = createServer({ noDelay: true }, onSocket);
    server.once("error", (error: NodeJS.ErrnoException) => reject(listenError(error, host, port)));
    server.listen({ host, port }, () => {
      server.removeAllListeners("error");
      server.on("error", onError);
      resolve({ address: boundAddress(server), close: () => closed(server) });
    });
  });
}

function closed(server: Server): Promise<void> {
  return new Promise((resolve) => {
    server.close(() => resolve());
  });
}

function boundAddress(server: Server): string {
  const bound = server.address();
  if (bound === null || typeof bound === "string") {
    throw new ClusterError("peer_listen_failed", "the listener for peers has no address");
  }
  return formatAddress(bound.address, bound.port);
}

function listenError(error: NodeJS.ErrnoException, host: string, port: number): ClusterError {
  if (error.code === "EADDRINUSE") {
    const text = `peer port ${port} on ${host} is taken: end the other process or choose another port with --peer-port`;
    return new ClusterError("peer_port_taken", text, { cause: error });
  }
  const text = `cannot listen for peers on ${host}:${port}: ${error.message}; look at --peer-host and --peer-port`;
  return new ClusterError("peer_listen_failed", text, { cause: error });
}
