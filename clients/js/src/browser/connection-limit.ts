/**
 * Explains requests that hang because of a browser's limit of six HTTP/1.1 connections to one server. The
 * browser queues further requests without telling the page.
 */

import { warn } from "../base/warnings.ts";
import { page } from "./page.ts";

const CONNECTIONS_MAX = 6;
const REMEDY = "use one token instead of several tickets, or serve HTTPS, which uses HTTP/2";

/** The number of this page's streams and long polls, for each origin. */
const longLived = new Map<string, number>();

/** Counts a stream or long poll until the returned function is called, which must happen only once. */
export function countConnection({ origin }: URL): () => void {
  longLived.set(origin, (longLived.get(origin) ?? 0) + 1);
  return () => {
    const left = (longLived.get(origin) ?? 0) - 1;
    if (left > 0) longLived.set(origin, left);
    else longLived.delete(origin);
  };
}

/** Warns if a new request is certain to be queued. Browsers use HTTP/2 only with TLS. */
export function warnIfQueued({ origin, protocol }: URL): void {
  if (page.location === undefined || protocol !== "http:") return;
  if ((longLived.get(origin) ?? 0) < CONNECTIONS_MAX) return;
  warn(
    `a request to ${origin} has to wait, because a browser opens only six HTTP/1.1 connections to a server, and this page's streams use them all: ${REMEDY}`,
  );
}

/**
 * Returns a likely cause of a request's timeout, or `undefined` if the limit does not apply. It cannot be
 * certain, because the connections may belong to other tabs.
 */
export function connectionLimitHint({ origin }: URL): string | undefined {
  if (page.location === undefined || isKnownToMultiplex(origin)) return undefined;
  return `a browser opens only six HTTP/1.1 connections to a server, for all tabs together. If streams use them all, ${REMEDY}`;
}

/** Returns whether the browser reports HTTP/2 or HTTP/3 for an origin. It hides that for most other origins. */
function isKnownToMultiplex(origin: string): boolean {
  const entries = page.performance?.getEntries?.() ?? [];
  return entries.some(
    ({ name, nextHopProtocol = "" }) => name.startsWith(`${origin}/`) && /^h[23]/.test(nextHopProtocol),
  );
}
