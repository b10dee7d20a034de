/** Parses `host:port` addresses, and derives this node's listen address and advertised address for peers. */
import { isIP } from "node:net";
import { isLoopback } from "./hosts.ts";
import type { ServeConfig } from "./serve-config.ts";

const PORT_MAX = 65_535;
const HOST_NAME = /^(?!-)[A-Za-z0-9-]{1,63}(\.[A-Za-z0-9-]{1,63})*$/;

/** True for an IP address (IPv6 without brackets) or a host name. */
export function isHost(host: string): boolean {
  if (isIP(host) !== 0) return true;
  return HOST_NAME.test(host) && host.length <= 253 && !/^[\d.]+$/.test(host);
}

/** A parsed `host:port` address. */
export interface HostAndPort {
  /** A host name or IP address. IPv6 addresses have no brackets. */
  readonly host: string;
  readonly port: number;
}

/**
 * Parses an address such as `10.0.0.1:7000`, `node-1:7000` or `[::1]:7000`. Returns `undefined` if it is
 * invalid or the port is 0.
 */
export function splitPeer(text: string): HostAndPort | undefined {
  const [, bracketed, plain, digits = ""] = /^(?:\[([^[\]]*)\]|([^[\]:]*)):(\d{1,5})$/.exec(text) ?? [];
  const host = bracketed ?? plain ?? "";
  const port = Number(digits);
  const isGood = bracketed === undefined ? isHost(host) : isIP(host) === 6;
  return isGood && port >= 1 && port <= PORT_MAX ? { host, port } : undefined;
}

/** Formats a `host:port` address, with brackets around an IPv6 host. */
export function joinPeer({ host, port }: HostAndPort): string {
  return isIP(host) === 6 ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Returns whether a `host:port` address is a loopback address. */
export function isLoopbackPeer(peer: string): boolean {
  const parts = splitPeer(peer);
  return parts !== undefined && isLoopback(parts.host);
}

/**
 * Returns whether `host` is a wildcard address, which listens on all interfaces but cannot be connected to.
 */
export function isWildcardAddress(host: string): boolean {
  return host === "0.0.0.0" || host === "::";
}

/** Where this node listens for its peers. */
export interface PeerSettings {
  readonly host: string;
  /** The port to listen on, or 0 to pick a free port. */
  readonly port: number;
  /**
   * The `host:port` at which other cluster members connect to this node, or `null` to use the address that it
   * listens on.
   */
  readonly advertise: string | null;
}

/** The settings that determine the peer listener. */
export type PeerChoices = Pick<
  ServeConfig,
  "nodeId" | "initialCluster" | "peerHost" | "peerPort" | "peerAdvertise"
>;

/**
 * Returns where this node listens for its Raft peers, or `null` if it has no peer port. Values that are not
 * set come from the node's own entry in `--initial-cluster`.
 *
 * If peers reach the node by a host name, the node listens on 0.0.0.0 by default. Listening on the name
 * itself could fail: in a container or behind NAT, it may resolve to an address that is not local.
 */
export function peerSettings(choices: PeerChoices): PeerSettings | null {
  const { nodeId, initialCluster, peerHost, peerPort, peerAdvertise } = choices;
  const entry = initialCluster.find(({ id }) => id === nodeId)?.peer;
  const advertise = peerAdvertise ?? entry ?? null;
  const dialled = advertise === null ? undefined : splitPeer(advertise);
  const port = peerPort ?? (entry === undefined ? undefined : splitPeer(entry)?.port);
  if (port === undefined) return null;
  return { host: peerHost ?? listenHostFor(dialled?.host), port, advertise };
}

function listenHostFor(host: string | undefined): string {
  if (host === undefined) return "127.0.0.1";
  const isOwnName = isIP(host) !== 0 || host.toLowerCase() === "localhost";
  return isOwnName ? host : "0.0.0.0";
}
