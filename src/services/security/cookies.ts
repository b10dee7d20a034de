/** A login as a cookie's value, signed with the cluster's key. No node stores it, and every node can read it. */
import { createHmac, randomBytes } from "node:crypto";
import type { Login } from "../../base/access/model.js";
import { loginLimits } from "../../base/limits/limits.js";
import { isSameSecret } from "../../base/runtime/same-secret.js";
import { digestsOf, type GroupDigests } from "./group-digests.js";

/** The kind and the version of a value are signed too, so that a ticket never passes for a cookie, nor one format for another. */
type Format = "cookie 1" | "ticket 1";

const KEY_BYTES = 32;

export function newSigningKey(): string {
  return randomBytes(KEY_BYTES).toString("base64url");
}

export function signed(format: Format, body: string, key: string, digests?: string): string {
  const end = digests === undefined ? "" : `.${digests}`;
  return `${body}.${createHmac("sha256", key).update(`${format} ${body}${end}`).digest("base64url")}${end}`;
}

/** The parts of a value; `null` unless it was signed with this key. A cluster without a key has signed nothing. */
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

/** Characters of the signature that name a cookie: 96 bits. */
const NAME_LENGTH = 16;

/** The nonce makes two cookies of one token differ, so that the logout of one leaves the other. */
function bodyOf(login: Login): string {
  const body = JSON.stringify({ ...login, nonce: randomBytes(9).toString("base64url") });
  return Buffer.from(body).toString("base64url");
}

/** Where the names of the groups make it too long, their digests follow the signature. */
export function writeCookie(login: Login, key: string): string {
  const value = signed("cookie 1", bodyOf(login), key);
  if (value.length <= loginLimits.cookieBytesMax) return value;
  return signed("cookie 1", bodyOf({ ...login, groups: [] }), key, digestsOf(login.groups, key));
}

/** `null` unless the value was signed with this key. Without `groups`, digests give no groups. */
export function readCookie(value: string, key: string, groups?: GroupDigests): Login | null {
  const parts = verified("cookie 1", value, key);
  if (parts === null) return null;
  const { json, signature, digests } = parts;
  const { nonce: _, ...fields } = JSON.parse(json);
  const login: Login = { ...fields, cookie: signature.slice(0, NAME_LENGTH) };
  return digests === undefined || groups === undefined ? login : groups.loginWith(login, digests);
}
