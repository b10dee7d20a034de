/**
 * Finds connections whose peer has stopped acknowledging data, using Linux's table of TCP sockets. TCP closes
 * them only after 15 minutes: keep-alive probes are not sent while data is unacknowledged, and Node cannot
 * set `TCP_USER_TIMEOUT`.
 */
import { readFile } from "node:fs/promises";
import { type Socket, SocketAddress } from "node:net";
import { endianness } from "node:os";

/**
 * The number of TCP retransmissions after which the other end of a connection counts as unresponsive. Seven
 * take at least 25 s, because TCP's timeout starts at 200 ms or more and doubles each time. A client that
 * merely stops reading is not affected, because a full receive window does not raise this count.
 */
const RETRANSMITS_MIN = 7;
/**
 * Matches an established connection with retransmissions in /proc/net/tcp. It captures the local port, remote
 * address, remote port and retransmission count.
 */
const ROW = /^ *\d+: \w+:(\w+) (\w+):(\w+) 01 \S+ \S+ (?!0{8})(\w+)/gm;

export type Ends = Pick<Socket, "localPort" | "remoteAddress" | "remotePort">;

/**
 * Reads the kernel's TCP table, and returns a predicate for whether a connection's peer is unresponsive. On
 * systems other than Linux, the predicate is always false.
 */
export async function findUnresponsivePeers(
  read = (path: string): Promise<string> => readFile(path, "latin1"),
): Promise<(ends: Ends) => boolean> {
  const found = new Set<string>();
  for (const path of ["/proc/net/tcp", "/proc/net/tcp6"]) {
    const table = await read(path).catch(() => "");
    for (const [, localPort, address = "", port, retransmits] of table.matchAll(ROW)) {
      if (numberOf(retransmits) >= RETRANSMITS_MIN)
        found.add(`${numberOf(localPort)} ${addressOf(address)} ${numberOf(port)}`);
    }
  }
  return ({ localPort, remoteAddress, remotePort }) =>
    found.has(`${localPort} ${remoteAddress} ${remotePort}`);
}

function numberOf(hex = ""): number {
  return Number.parseInt(hex, 16);
}

/**
 * Converts a hex address from /proc/net/tcp to an IP address string. The input consists of 32-bit words in
 * host byte order.
 */
function addressOf(hex: string): string {
  const bytes = Buffer.from(hex, "hex");
  if (endianness() === "LE") bytes.swap32();
  if (bytes.length === 4) return bytes.join(".");
  const address = bytes.toString("hex").replace(/.{4}(?!$)/g, "$&:");
  return new SocketAddress({ address, family: "ipv6" }).address;
}
