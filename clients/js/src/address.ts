/** Builds the URLs of a node's routes. */
import { JangadaError } from "./errors.js";

/**
 * URL query parameters. `undefined` and `false` values are omitted, and an array repeats the parameter for
 * each element.
 */
export type Query = Readonly<Record<string, string | number | boolean | undefined | readonly string[]>>;

/** Returns the URL of `path` relative to a node's base URL, with the query parameters added. */
export function addressAt(node: URL, path: string, query: Query = {}): URL {
  const url = new URL(path, node);
  for (const [name, given] of Object.entries(query)) {
    if (given === undefined || given === false) continue;
    for (const value of [given].flat()) url.searchParams.append(name, String(value));
  }
  // Encode spaces as "%20", because a "+" that fills a whole topic level could be mistaken for a wildcard.
  url.search = url.search.replaceAll("+", "%20");
  return url;
}

/**
 * Returns a topic's URL path, `topics/NAME`, plus the suffix `rest`, such as "/messages". A name with slashes
 * is also sent as `?topic=NAME`, because many proxies decode the path and merge its slashes. Throws
 * `invalid_request` if the name is empty.
 */
export function topicPath(topic: string, rest = ""): string {
  // Also reject a missing name, which in plain JavaScript would become the topic "undefined".
  if ((topic ?? "") === "") throw new JangadaError("invalid_request", "the topic is empty");
  const name = encodeURIComponent(topic);
  // Send "." and ".." in the query, because URL resolution removes them from a path (RFC 3986, 5.2.4).
  if (topic === "." || topic === "..") return `topic${rest}?topic=${name}`;
  return `topics/${name}${rest}${name.includes("%2F") ? `?topic=${name}` : ""}`;
}

/**
 * Matches the error codes that result when a proxy or firewall rejects or decodes an escaped slash in a URL
 * path.
 */
export const ESCAPED_SLASH_ERRORS = /^(?:http_40[034]|not_found)$/;

/**
 * Rewrites a topic path so that the topic name appears only in the query. This is the fallback for proxies
 * that reject escaped slashes.
 */
export function withoutSlashes(path: string): string {
  return path.replace(/^topics\/[^/?]*%2F[^/?]*/, "topic");
}
