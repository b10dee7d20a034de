/**
 * A joining node shows that it has the cluster secret without sending it. The proof covers the whole request, so a copy can only ask for the same
 * member again, which changes nothing: ids are never reused.
 */
import { createHmac } from "node:crypto";
import { isSameSecret } from "../../base/runtime/same-secret.js";

/** Not `Authorization`, which a proxy in front of the member may take for its own. */
export const JOIN_PROOF_HEADER = "jangada-join-proof";

/** The proof for the body of a POST /cluster/members. */
export function joinProof(secret: Uint8Array, body: string | Uint8Array): string {
  return createHmac("sha256", secret).update("jangada join 1\n").update(body).digest("base64url");
}

export function isJoinProof(proof: string, secret: Uint8Array, body: Uint8Array): boolean {
  return isSameSecret(Buffer.from(proof), Buffer.from(joinProof(secret, body)));
}
