/**
 * Parses the header of HAProxy's PROXY protocol, versions 1 and 2 (sections 2.1 and 2.2 of its
 * specification).
 */
import { isIP, SocketAddress } from "node:net";

export interface ProxySource {
  readonly address: string;
  readonly port: number;
}

/** A socket, which `Arrival` marks if a PROXY header has named its client. */
export interface MaybeProxied {
  readonly isProxied?: boolean;
}

export interface ProxyHeader {
  /** The PROXY header's length in bytes, or 0 if the input does not start with one. */
  readonly length: number;
  /**
   * The original client's address. It is `null` for the proxy's own connections, such as health checks, and
   * for a client without an IP address.
   */
  readonly source: ProxySource | null;
}

type ParseResult = ProxyHeader | "incomplete" | "malformed";

const V1_START = Buffer.from("PROXY ");
const V1_BYTES_MAX = 107;
const V2_START = Buffer.from("\r\n\r\n\0\r\nQUIT\n");
const V2_FIXED_BYTES = 16;
const V2_LOCAL = 0x20;
const V2_PROXY = 0x21;
/**
 * Maps the PROXY v2 protocol byte (17 for TCP over IPv4, 33 for TCP over IPv6) to the address length in
 * bytes.
 */
const V2_ADDRESS_BYTES: Readonly<Record<number, number>> = { 17: 4, 33: 16 };

export function readProxyHeader(bytes: Buffer): ParseResult {
  const fits = (start: Buffer): boolean =>
    start.subarray(0, bytes.length).equals(bytes.subarray(0, start.length));
  if (fits(V1_START)) return readV1(bytes);
  return fits(V2_START) ? readV2(bytes) : { length: 0, source: null };
}

export function hasProxySignature(bytes: Buffer): boolean {
  return [V1_START, V2_START].some(
    (start) => start[0] === bytes[0] && start.equals(bytes.subarray(0, start.length)),
  );
}

function readV1(bytes: Buffer): ParseResult {
  const end = bytes.subarray(0, V1_BYTES_MAX).indexOf("\r\n");
  if (end === -1) return bytes.length < V1_BYTES_MAX ? "incomplete" : "malformed";
  const line = bytes.toString("latin1", V1_START.length, end);
  if (/^UNKNOWN( |$)/.test(line)) return { length: end + 2, source: null };
  const [, address = "", port] = /^TCP[46] ([\da-fA-F.:]+) \S+ (\d{1,5}) \d{1,5}$/.exec(line) ?? [];
  if (isIP(address) === 0 || Number(port) > 65_535) return "malformed";
  return { length: end + 2, source: { address: shortest(address), port: Number(port) } };
}

/** Parses a binary (version 2) PROXY header. The TLV fields after the addresses are skipped. */
function readV2(bytes: Buffer): ParseResult {
  if (bytes.length < V2_FIXED_BYTES) return "incomplete";
  const command = bytes.readUInt8(12);
  if (command !== V2_LOCAL && command !== V2_PROXY) return "malformed";
  const length = V2_FIXED_BYTES + bytes.readUInt16BE(14);
  if (bytes.length < length) return "incomplete";
  const size = V2_ADDRESS_BYTES[bytes.readUInt8(13)];
  if (command === V2_LOCAL || size === undefined) return { length, source: null };
  const portsAt = V2_FIXED_BYTES + 2 * size;
  if (length < portsAt + 4) return "malformed";
  const octets = bytes.subarray(V2_FIXED_BYTES, V2_FIXED_BYTES + size);
  const address = size === 4 ? octets.join(".") : octets.toString("hex").replace(/.{4}(?!$)/g, "$&:");
  return { length, source: { address: shortest(address), port: bytes.readUInt16BE(portsAt) } };
}

/**
 * Normalizes an IP address to the form that a socket reports, so that the authentication rate limit has one
 * key per address.
 */
function shortest(address: string): string {
  return isIP(address) === 4 ? address : new SocketAddress({ address, family: "ipv6" }).address;
}
