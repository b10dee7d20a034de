/** The headers of a login: `Authorization` (RFC 7617, RFC 6750), its challenge, and the browser's cookie (RFC 6265). */
import { isUtf8 } from "node:buffer";
import { createHash } from "node:crypto";
import type { IncomingHttpHeaders, IncomingMessage } from "node:http";
import { JangadaError } from "../../../base/errors.js";
import type { Credentials } from "../../../services/security/credentials.js";

/** Throws `login_failed`, without repeating any of the header. */
export function credentialsOf(authorization: string): Credentials {
  const [, scheme = "", value = ""] = /^(basic|bearer)[ \t]+(\S+)$/i.exec(authorization) ?? [];
  if (scheme.toLowerCase() === "bearer") return { kind: "bearer", token: value };
  const bytes = Buffer.from(value, "base64");
  // Python's requests and a page's btoa() send Latin-1.
  const text = bytes.toString(isUtf8(bytes) ? "utf8" : "latin1");
  const colon = text.indexOf(":");
  if (colon === -1) {
    const detail = "Authorization is either Basic with NAME:PASSWORD in base64, or Bearer with a token";
    throw new JangadaError("login_failed", detail);
  }
  return { kind: "password", user: text.slice(0, colon), password: Buffer.from(text.slice(colon + 1)) };
}

/** Browsers send `Sec-Fetch-Site` only over TLS and to loopback. "Mozilla" tells nothing: PowerShell says it too, and waits for a challenge. */
function isBrowser(headers: IncomingHttpHeaders): boolean {
  return (
    headers["sec-fetch-site"] !== undefined || /(?:Gecko|AppleWebKit)\//.test(headers["user-agent"] ?? "")
  );
}

/**
 * The `WWW-Authenticate` of a 401. A browser is never asked for Basic: it would open its own dialog, and then add the password to requests
 * from the pages of any site.
 */
export function challengeFor(headers: IncomingHttpHeaders): string {
  if (/^bearer\b/i.test(headers.authorization ?? "")) return 'Bearer realm="jangada", error="invalid_token"';
  return isBrowser(headers) ? 'Bearer realm="jangada"' : 'Basic realm="jangada", charset="UTF-8"';
}

/** Browsers ignore the port (8.5), so each cluster has a name of its own, made from its key. */
export function cookieName(key: string): string {
  return `jangada-${createHash("sha256").update(`cookie name\n${key}`).digest("hex").slice(0, 8)}`;
}

/** Of several cookies with the name, the first has the longest path (5.4). */
export function cookieValue(header: string, name: string): string | undefined {
  const pairs = header.split(";").map((pair) => pair.trim());
  return pairs.find((pair) => pair.startsWith(`${name}=`))?.slice(name.length + 1);
}

/** A client that lies here only restricts its own cookie. */
function isHttps({ headers, socket }: IncomingMessage): boolean {
  return (
    "encrypted" in socket ||
    /^https:/.test(headers.origin ?? "") ||
    /^https\b/i.test(String(headers["x-forwarded-proto"])) ||
    /^[^,]*\bproto="?https\b/i.test(headers.forwarded ?? "")
  );
}

/** Without `Path` the browser takes the folder in which it sees /login (5.1.4): the prefix of a proxy, also of one that does not tell it. */
export function setCookie(request: IncomingMessage, name: string, value: string, lifeMs: number): string {
  const seconds = Math.max(0, Math.ceil(lifeMs / 1_000));
  return `${name}=${value}; Max-Age=${seconds}; HttpOnly; SameSite=Strict${isHttps(request) ? "; Secure" : ""}`;
}
