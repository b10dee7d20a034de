/**
 * Finds the likely cause of a network error in a browser, which gives a page the same `TypeError` for a
 * stopped server, a missing CORS header and a blocked request.
 */
import { page } from "./page.ts";

/** The longest header that common proxies, such as nginx, accept by default. */
const PROXY_HEADER_BYTES_MAX = 8_000;
const PROBE_MS_MAX = 2_000;
const LOOPBACK = /^(?:(?:.*\.)?localhost|127(?:\.\d+){3}|\[::1\])$/;
const ORIGINS_MAX = 100;

/** The origins that have let this page read a response, and whose CORS setting is therefore right. */
const readable = new Set<string>();

export function noteResponse({ origin }: URL): void {
  if (page.location !== undefined && readable.size < ORIGINS_MAX) readable.add(origin);
}

/** Returns advice if a token is long enough for a node or a proxy to reject it. */
export function tokenSizeHint(authorization = ""): string | undefined {
  if (authorization.length < PROXY_HEADER_BYTES_MAX) return undefined;
  return `the Authorization header has ${authorization.length} bytes, but a node accepts 16 KiB of headers, and many proxies 8 KiB: put fewer groups or grants into the token`;
}

/** Returns the likely cause of a network error, or `undefined` if the server seems to be down. Never rejects. */
export async function networkErrorHint(
  server: URL,
  authorization: string | undefined,
): Promise<string | undefined> {
  const own = page.location?.origin;
  if (own === undefined) return undefined;
  const isOversized = tokenSizeHint(authorization) !== undefined;
  const mayLackCors = server.origin !== own && !readable.has(server.origin);
  if (!isOversized && !mayLackCors) return undefined;
  if (!(await responds(server))) {
    const isMixed =
      own.startsWith("https:") && server.protocol === "http:" && !LOOPBACK.test(server.hostname);
    return isMixed ? "a browser blocks HTTP requests from an HTTPS page: use an https address" : undefined;
  }
  const cors = `it responds, but probably does not allow this page's origin (CORS): add ${own} to the nodes' --cors-origins`;
  return [tokenSizeHint(authorization), mayLackCors && cors].filter(Boolean).join("; or ");
}

/** Returns whether a server responds at all. A `no-cors` request succeeds without CORS headers. */
function responds({ origin }: URL): Promise<boolean> {
  const signal = AbortSignal.timeout(PROBE_MS_MAX);
  const init = { method: "HEAD", mode: "no-cors", credentials: "omit", cache: "no-store", signal } as const;
  return fetch(`${origin}/healthz`, init).then(
    () => true,
    () => false,
  );
}
