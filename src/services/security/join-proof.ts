/**
 * Lets a joining node prove that it knows the cluster secret without sending it. The proof is an HMAC of the
 * whole join request. An eavesdropper can therefore only replay the identical request, which is harmless
 * because a node id cannot join twice.
 */
import { createHmac } from "node:crypto";
import { isSameSecret } from "../../base/runtime/same-secret.ts";

/** The HTTP header that carries the join proof. `Authorization` is avoided because a proxy may consume it. */
export const JOIN_PROOF_HEADER = "jangada-join-proof";

/** Returns the HMAC that authenticates the body of a POST /cluster/members request. */
export function joinProof(secret: Uint8Array, body: string | Uint8Array): string {
  return createHmac("sha256", secret).update("jangada join 1\n").update(body).digest("base64url");
}

export function isJoinProof(proof: string, secret: Uint8Array, body: Uint8Array): boolean {
  return isSameSecret(Buffer.from(proof), Buffer.from(joinProof(secret, body)));
}
