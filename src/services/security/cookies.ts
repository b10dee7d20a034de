/**
 * Encodes an identity as a cookie value signed with the cluster's key. Cookies are stateless: no node stores
 * them, and every node can verify them.
 */
import { createHmac, randomBytes } from "node:crypto";
import type { Identity } from "../../base/access/model.ts";
import { authenticationLimits } from "../../base/limits/limits.ts";
import { isSameSecret } from "../../base/runtime/same-secret.ts";
import { digestsOf, type GroupDigests } from "./group-digests.ts";

/**
 * The type and version of a signed value. The signature covers them, so a ticket cannot be used as a cookie
 * and versions cannot be confused.
 */
type Format = "cookie 1" | "ticket 1" | "ticket 2";

const KEY_BYTES = 32;

export function newSigningKey(): string {
  return randomBytes(KEY_BYTES).toString("base64url");
}

export function signed(format: Format, body: string, key: string, digests?: string): string {
  const end = digests === undefined ? "" : `.${digests}`;
  return `${body}.${createHmac("sha256", key).update(`${format} ${body}${end}`).digest("base64url")}${end}`;
}

/**
 * Verifies the signature of a login cookie or ticket, and returns its parts. Returns `null` if it was not
 * signed with `key`, or if `key` is "" because the cluster has no signing key yet.
 */
export function verified(
  format: Format,
  value: string,
  key: string,
): { readonly json: string; readonly signature: string; readonly digests: string | undefined } | null {
  const [body = "", signature = "", digests] = value.split(".", 3);
  const expected = signed(format, body, key, digests);
  if (key === "" || !isSameSecret(Buffer.from(value), Buffer.from(expected))) return null;
  return { json: Buffer.from(body, "base64url").toString(), signature, digests };
}

/** The number of leading signature characters (96 bits) that serve as a cookie's id. */
const NAME_LENGTH = 16;

/**
 * Encodes an identity as a cookie body. A random nonce makes each cookie unique, so logging out of one does
 * not invalidate other cookies issued for the same token.
 */
function bodyOf(identity: Identity): string {
  const body = JSON.stringify({ ...identity, nonce: randomBytes(9).toString("base64url") });
  return Buffer.from(body).toString("base64url");
}

/**
 * Returns the signed cookie value for an identity. If the group names would make it too long, they are
 * replaced by digests appended after the signature.
 */
export function writeCookie(identity: Identity, key: string): string {
  const value = signed("cookie 1", bodyOf(identity), key);
  if (value.length <= authenticationLimits.cookieBytesMax) return value;
  return signed("cookie 1", bodyOf({ ...identity, groups: [] }), key, digestsOf(identity.groups, key));
}

/**
 * Returns the identity in a login cookie, or `null` if it was not signed with `key`. If the user has too many
 * groups to fit, the cookie holds short hashes of their names. Pass `groups` to turn those back into names.
 */
export function readCookie(value: string, key: string, groups?: GroupDigests): Identity | null {
  const parts = verified("cookie 1", value, key);
  if (parts === null) return null;
  const { json, signature, digests } = parts;
  const { nonce: _, ...fields } = JSON.parse(json);
  const identity: Identity = { ...fields, cookie: signature.slice(0, NAME_LENGTH) };
  return digests === undefined || groups === undefined ? identity : groups.identityWith(identity, digests);
}
