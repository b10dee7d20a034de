/**
 * How an edge and a member prove to each other that they have the cluster's secret. Their connection begins as an HTTP upgrade
 * at the member's ordinary port, and goes on inside the peers' TLS. Each side sends one MAC of that TLS connection's binding, so a
 * proof is worth nothing on another connection. The edge goes first: a stranger at a public port gets nothing to guess at.
 */
import { createHmac } from "node:crypto";
import type { Socket } from "node:net";
import { bindingOf } from "../../../../cluster/transport/peer-tls.js";

export const EDGE_PATH = "cluster/edges";
export const EDGE_PROTOCOL = "jangada-edge";
/** A `Purpose`. */
export const PURPOSE_HEADER = "jangada-purpose";
/** "yes" from an edge that has a secret. */
export const SECRET_HEADER = "jangada-has-secret";
/**
 * A header that HTTP proxies do not pass on (RFC 9110, 7.6.1). Without it, a request from loopback may be that of any client of a
 * proxy on the member's machine: nginx adds no header of its own unless it is told to.
 */
export const DIRECT_HEADER = "keep-alive";

/** A connection carries the feed, or one request of management that the edge passes on. */
export type Purpose = "feed" | "request";

export const PROOF_BYTES = 32;
/** From the first packet to the last proof. An edge must have time for a second member before the leader misses it. */
export const GREETING_MS = 2_000;

export function proofOf(
  role: "edge" | "member",
  purpose: Purpose,
  secret: Uint8Array,
  socket: Socket,
): Buffer {
  return createHmac("sha256", secret)
    .update(`jangada ${role} ${purpose}\n`)
    .update(bindingOf(socket))
    .digest();
}

/** Reads the other side's proof, and leaves later bytes in the socket. Rejects if it closes first. */
export function readProof(socket: Socket): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const closed = (): void => reject(new Error("the connection closed before the secret was proved"));
    socket.once("close", closed).on("readable", function read(): void {
      const proof: Buffer | null = socket.read(PROOF_BYTES);
      if (proof === null) return;
      socket.off("readable", read).off("close", closed);
      resolve(proof);
    });
  });
}
