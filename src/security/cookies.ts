/** A login as a cookie's value, signed with the cluster's key. No node stores it, and every node can read it. */
import { createHmac, timingSafeEqual } from "node:crypto";
import type { Login } from "../access/model.js";

/** The format's version is signed too, so that a cookie of another format is refused. */
function signed(body: string, key: string): string {
  return `${body}.${createHmac("sha256", key).update(`cookie 1 ${body}`).digest("base64url")}`;
}

export function writeCookie(login: Login, key: string): string {
  return signed(Buffer.from(JSON.stringify(login)).toString("base64url"), key);
}

/** `null` unless the value was signed with this key. A cluster without a key has signed nothing. */
export function readCookie(value: string, key: string): Login | null {
  const [body = ""] = value.split(".", 1);
  if (key === "" || !isSameSecret(Buffer.from(value), Buffer.from(signed(body, key)))) return null;
  return JSON.parse(Buffer.from(body, "base64url").toString());
}

export function isSameSecret(given: Uint8Array, expected: Uint8Array): boolean {
  return expected.length > 0 && given.length === expected.length && timingSafeEqual(given, expected);
}
