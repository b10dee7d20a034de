/**
 * The handshake in which an edge and a member prove to each other that they have the cluster secret. The
 * connection begins as an HTTP upgrade on the member's normal port, and continues with the same TLS that Raft
 * peers use. Each side sends a MAC of the TLS channel binding, so a proof cannot be replayed on another
 * connection. The edge sends first, so an unauthenticated client gets no MAC from which to guess the secret.
 */
import { createHmac } from "node:crypto";
import type { Socket } from "node:net";
import { bindingOf } from "../../../../cluster/transport/peer-tls.ts";
import { isSameSecret } from "../../../base/runtime/same-secret.ts";
import type { ClusterSecret } from "../../../config/secret-file.ts";

export const EDGE_PATH = "cluster/edges";
export const EDGE_PROTOCOL = "jangada-edge";
/** The HTTP header in which an edge states the `Purpose` of its connection. */
export const PURPOSE_HEADER = "jangada-purpose";
/** The HTTP header that says whether the edge has a cluster secret: "yes" or "no". */
export const SECRET_HEADER = "jangada-has-secret";
/**
 * The header by which an edge server shows that it connects directly, not through a proxy. Proxies drop this
 * hop-by-hop header (RFC 9110, 7.6.1). A loopback address alone proves nothing, because a local proxy such as
 * nginx may forward remote requests without marking them.
 */
export const DIRECT_HEADER = "keep-alive";

/**
 * Why an edge server connects to a Raft member: to receive the replicated state and log ("feed"), or to
 * forward one management request ("request").
 */
export type Purpose = "feed" | "request";

export const PROOF_BYTES = 32;
/**
 * The time allowed for an edge server to connect to a Raft member and for both to authenticate. It is short
 * enough that the edge server can try a second member before the leader declares it down.
 */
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

/** Returns whether the other side, whose role is `role`, computed `proof` with a secret that is accepted. */
export function isAcceptedProof(
  proof: Uint8Array,
  role: "edge" | "member",
  purpose: Purpose,
  { accepted }: ClusterSecret,
  socket: Socket,
): boolean {
  return accepted.some((secret) => isSameSecret(proof, proofOf(role, purpose, secret, socket)));
}

/**
 * Reads the other side's proof of the cluster secret, and leaves any later bytes in the socket. Rejects if
 * the socket closes first.
 */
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
