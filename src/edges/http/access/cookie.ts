/** The cookie that keeps a browser logged in (RFC 6265). */
import { createHash } from "node:crypto";
import type { IncomingMessage } from "node:http";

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
