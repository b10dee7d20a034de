/** A URL as the options of a socket. */
import { isIP } from "node:net";

export interface Endpoint {
  readonly host: string;
  readonly port: number;
  /** For SNI, which takes no IP address (RFC 6066, 3). */
  readonly servername?: string;
}

const DEFAULT_PORTS: Readonly<Record<string, number>> = { "mqtt:": 1883, "mqtts:": 8883, "https:": 443 };

export function endpointOf({ protocol, hostname, port }: URL): Endpoint {
  // Only URLs of the web convert an international name, and they keep the brackets of an IPv6 address.
  const web = `http://${hostname}`;
  const host = (URL.canParse(web) ? new URL(web).hostname : hostname).replace(/^\[|\]$/g, "");
  return { host, port: Number(port || DEFAULT_PORTS[protocol]), ...(isIP(host) ? {} : { servername: host }) };
}
