/** Builds the URLs of a node's routes. */
import { JangadaError } from "../base/errors.ts";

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
  // `URLSearchParams` encodes a space as "+", which the node could mistake for the MQTT wildcard. Use "%20"
  // instead.
  url.search = url.search.replaceAll("+", "%20");
  return url;
}

/**
 * Returns the URL path `topics/NAME` followed by `rest`, such as "/messages". Throws `invalid_request` if the
 * name is empty.
 *
 * A name with slashes is repeated in the query as `?topic=NAME`. Many proxies would alter such a name in the
 * path, for example from `a//b` to `a/b`.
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
 * Removes the topic name from a URL path, for proxies that reject `%2F` there. For example,
 * `topics/a%2Fb/messages?topic=a%2Fb` becomes `topic/messages?topic=a%2Fb`.
 */
export function withoutSlashes(path: string): string {
  return path.replace(/^topics\/[^/?]*%2F[^/?]*/, "topic");
}
