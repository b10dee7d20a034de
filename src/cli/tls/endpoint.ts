/** Converts a URL to the options for opening a TCP or TLS socket. */
import { isIP } from "node:net";

export interface Endpoint {
  readonly host: string;
  readonly port: number;
  /** The host name for SNI. It is omitted for an IP address, which SNI does not allow (RFC 6066, 3). */
  readonly servername?: string;
}

const DEFAULT_PORTS: Readonly<Record<string, number>> = { "mqtt:": 1883, "mqtts:": 8883, "https:": 443 };

export function endpointOf({ protocol, hostname, port }: URL): Endpoint {
  // Parse the host as an `http:` URL, because `mqtt:` URLs do not convert international names to ASCII. Then
  // strip the brackets from an IPv6 address.
  const web = `http://${hostname}`;
  const host = (URL.canParse(web) ? new URL(web).hostname : hostname).replace(/^\[|\]$/g, "");
  return { host, port: Number(port || DEFAULT_PORTS[protocol]), ...(isIP(host) ? {} : { servername: host }) };
}
