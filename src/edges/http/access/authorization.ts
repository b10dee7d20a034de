/** The `Authorization` header (RFC 7617, RFC 6750) and the challenge that asks for it. Pure. */
import { isUtf8 } from "node:buffer";
import type { IncomingHttpHeaders } from "node:http";
import { JangadaError } from "../../../errors.js";
import type { Credentials } from "../../../security/credentials.js";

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
