/**
 * Tells loopback addresses from those that other machines can reach. A node's security defaults depend on
 * which it listens on. For example, a new node accepts anonymous clients by default only on loopback.
 */
import { BlockList, isIP } from "node:net";

const loopback = new BlockList();
loopback.addSubnet("127.0.0.0", 8, "ipv4");
loopback.addAddress("::1", "ipv6");

/** Returns whether `host` is reachable only from this machine: `localhost`, 127.0.0.0/8 or ::1. */
export function isLoopback(host: string): boolean {
  if (host.toLowerCase() === "localhost") return true;
  const family = isIP(host);
  return family !== 0 && loopback.check(host, family === 6 ? "ipv6" : "ipv4");
}

interface Exposure {
  readonly host: string;
  readonly publishedHost?: string | null;
  readonly allowAnonymous?: boolean;
  readonly isPrivate?: true;
}

/** Returns whether a node gives every client full access until the first user is added. */
export function startsOpen({ host, publishedHost, allowAnonymous, isPrivate }: Exposure): boolean {
  return allowAnonymous === true || (isPrivate !== true && isLoopback(publishedHost ?? host));
}

/**
 * Returns the host to bind the plaintext ports to. By default, a node with a TLS certificate binds them to
 * loopback only.
 */
export function plainHost(host: string, hasCertificate: boolean): string {
  return hasCertificate && !isLoopback(host) ? "127.0.0.1" : host;
}

/**
 * Returns the `host:port` at which a local client reaches a listener, replacing the wildcard addresses
 * 0.0.0.0 and :: with loopback.
 */
export function localAddress(listening: string): string {
  return listening.replace(/^0\.0\.0\.0:/, "127.0.0.1:").replace(/^\[::\]:/, "[::1]:");
}
