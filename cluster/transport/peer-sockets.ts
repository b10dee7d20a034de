/** The real network under the peer transport, and the only file that opens sockets there. */
import type { LookupAddress } from "node:dns";
import { lookup } from "node:dns/promises";
import { connect, createServer, type Server, type Socket } from "node:net";
import { ClusterError } from "../base/errors.js";

/** A connection between two nodes. */
export type PeerSocket = Socket;

/** The listening peer port. */
export interface PeerServer {
  /** `host:port` that is listened on. */
  readonly address: string;
  /** Takes no more connections; resolves when all that it took are gone. */
  close(): Promise<void>;
}

/** `host:port` or `[v6]:port` taken apart; `null` when it is neither. */
export function parseAddress(address: string): { readonly host: string; readonly port: number } | null {
  const match = /^(?:\[([0-9A-Fa-f:.%\w]+)\]|([^\s:[\]]+)):([0-9]{1,5})$/.exec(address);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  if (host === undefined || port < 1 || port > 65_535) return null;
  return { host, port };
}

/** `host:port`, with brackets around a host of IPv6. */
function formatAddress(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** IP addresses of a host, at least one. */
export type HostAddresses = LookupAddress[];

/** Looks up the name of a host. */
export type Resolve = (name: string) => Promise<HostAddresses>;

/** Asks the system. Rejects with `ENOTFOUND` where there is no such name, with `EAI_AGAIN` where no name server answered. */
export const resolveName: Resolve = (name) => lookup(name, { all: true });

/** Begins to connect; the socket tells by events how it goes. A host that is an IP address is not looked up. */
export function connectToPeer(host: string, port: number, resolve: Resolve): PeerSocket {
  return connect({
    host,
    port,
    noDelay: true,
    // Tries each address of the name in turn.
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
