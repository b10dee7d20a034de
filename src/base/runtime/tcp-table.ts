/**
 * The connections whose peer has stopped acknowledging, from Linux's table of TCP sockets. TCP itself gives them up only after
 * 15 minutes: its keep-alive rests while bytes are unacknowledged, and Node cannot set `TCP_USER_TIMEOUT`.
 */
import { readFile } from "node:fs/promises";
import { type Socket, SocketAddress } from "node:net";
import { endianness } from "node:os";

/** The pause before a retransmission doubles from 200 ms or more, so these take at least 25 s. A full window counts as none. */
const RETRANSMITS_MIN = 7;
/** An established connection with retransmissions: its local port, its peer's address and port, and their number. */
const ROW = /^ *\d+: \w+:(\w+) (\w+):(\w+) 01 \S+ \S+ (?!0{8})(\w+)/gm;

export type Ends = Pick<Socket, "localPort" | "remoteAddress" | "remotePort">;

/** Resolves with a test for connections. On other systems it is true of none. */
export async function findUnanswered(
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

/** The table has words of 32 bits in the machine's byte order. */
function addressOf(hex: string): string {
  const bytes = Buffer.from(hex, "hex");
  if (endianness() === "LE") bytes.swap32();
  if (bytes.length === 4) return bytes.join(".");
  const address = bytes.toString("hex").replace(/.{4}(?!$)/g, "$&:");
  return new SocketAddress({ address, family: "ipv6" }).address;
}
