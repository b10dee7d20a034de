/**
 * Parses and builds the authentication headers: `Authorization` (RFC 7617, RFC 6750), `WWW-Authenticate`, and
 * the login cookie (RFC 6265).
 */
import { isUtf8 } from "node:buffer";
import { createHash } from "node:crypto";
import type { IncomingHttpHeaders, IncomingMessage } from "node:http";
import { JangadaError } from "../../../base/errors.ts";
import type { Credentials } from "../../../services/security/credentials.ts";

/**
 * Parses a Basic or Bearer `Authorization` header. Throws `login_failed` if it is malformed, without quoting
 * any part of it.
 */
export function credentialsOf(authorization: string): Credentials {
  const [, scheme = "", value = ""] = /^(basic|bearer)[ \t]+(\S+)$/i.exec(authorization) ?? [];
  if (scheme.toLowerCase() === "bearer") return { kind: "bearer", token: value };
  const bytes = Buffer.from(value, "base64");
  // Fall back to Latin-1, which Python's `requests` and a browser's `btoa()` use.
  const text = bytes.toString(isUtf8(bytes) ? "utf8" : "latin1");
  const colon = text.indexOf(":");
  if (colon === -1) {
    const detail = "Authorization is either Basic with NAME:PASSWORD in base64, or Bearer with a token";
    throw new JangadaError("login_failed", detail);
  }
  return { kind: "password", user: text.slice(0, colon), password: Buffer.from(text.slice(colon + 1)) };
}

/**
 * Returns whether a request comes from a browser. Browsers send `Sec-Fetch-Site` only over TLS and to
 * loopback, so the engine name in `User-Agent` is checked too. "Mozilla" is not enough: PowerShell also sends
 * it, and needs a Basic challenge.
 */
function isBrowser(headers: IncomingHttpHeaders): boolean {
  return (
    headers["sec-fetch-site"] !== undefined || /(?:Gecko|AppleWebKit)\//.test(headers["user-agent"] ?? "")
  );
}

/**
 * Returns the `WWW-Authenticate` header for a 401 response. Browsers are never offered Basic authentication.
 * A browser would show its own password dialog, and then send the password automatically, even with requests
 * that other sites' pages make to this node.
 */
export function challengeFor(headers: IncomingHttpHeaders): string {
  if (/^bearer\b/i.test(headers.authorization ?? "")) return 'Bearer realm="jangada", error="invalid_token"';
  return isBrowser(headers) ? 'Bearer realm="jangada"' : 'Basic realm="jangada", charset="UTF-8"';
}

/**
 * Returns the login cookie's name, derived from the cluster's signing key. Each cluster needs its own name,
 * because cookies are shared by all ports of a host (RFC 6265, 8.5).
 */
export function cookieName(key: string): string {
  return `jangada-${createHash("sha256").update(`cookie name\n${key}`).digest("hex").slice(0, 8)}`;
}

/**
 * Returns the value of the named cookie in a `Cookie` header. If the name repeats, returns the first, which
 * has the longest path (RFC 6265, 5.4).
 */
export function cookieValue(header: string, name: string): string | undefined {
  const pairs = header.split(";").map((pair) => pair.trim());
  return pairs.find((pair) => pair.startsWith(`${name}=`))?.slice(name.length + 1);
}

/**
 * Returns whether the client uses HTTPS, directly or through a proxy. Trusting the headers is safe, because
 * forging them only marks the client's own cookie as `Secure`.
 */
function isHttps({ headers, socket }: IncomingMessage): boolean {
  return (
    "encrypted" in socket ||
    /^https:/.test(headers.origin ?? "") ||
    /^https\b/i.test(String(headers["x-forwarded-proto"])) ||
    /^[^,]*\bproto="?https\b/i.test(headers.forwarded ?? "")
  );
}

/**
 * Returns the `Set-Cookie` header value for the login cookie. It has no `Path`, so the browser derives one
 * from the login URL (RFC 6265, 5.1.4). If a proxy serves `/broker/login`, the cookie thus applies to
 * `/broker`, without the node having to know that prefix.
 */
export function setCookie(request: IncomingMessage, name: string, value: string, lifetimeMs: number): string {
  const seconds = Math.max(0, Math.ceil(lifetimeMs / 1_000));
  return `${name}=${value}; Max-Age=${seconds}; HttpOnly; SameSite=Strict${isHttps(request) ? "; Secure" : ""}`;
}
