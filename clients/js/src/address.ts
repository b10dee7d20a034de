/** Builds the URLs of a node's routes. */
import { JangadaError } from "./errors.js";

/** Names and values of a query; `undefined` and `false` are left out, an array gives a name several times. */
export type Query = Readonly<Record<string, string | number | boolean | undefined | readonly string[]>>;

/** The address of a path below a node's own. */
export function addressAt(node: URL, path: string, query: Query = {}): URL {
  const url = new URL(path, node);
  for (const [name, given] of Object.entries(query)) {
    if (given === undefined || given === false) continue;
    for (const value of [given].flat()) url.searchParams.append(name, String(value));
  }
  // A space as "+" could be taken for a wildcard where it is a whole level.
  url.search = url.search.replaceAll("+", "%20");
  return url;
}

/**
 * `topics/NAME` followed by `rest`. A topic with slashes is repeated in the query, because many proxies
 * decode a path and merge its slashes. Throws `invalid_request` for the empty name.
 */
export function topicPath(topic: string, rest = ""): string {
  // In plain JavaScript, a missing name would become the topic "undefined".
  if ((topic ?? "") === "") throw new JangadaError("invalid_request", "the topic is empty");
  const name = encodeURIComponent(topic);
  // URLs take these two for steps in the path (RFC 3986, 5.2.4).
  if (topic === "." || topic === "..") return `topic${rest}?topic=${name}`;
  return `topics/${name}${rest}${name.includes("%2F") ? `?topic=${name}` : ""}`;
}

/** The errors that result when a proxy or firewall refuses or decodes an escaped slash. */
export const ESCAPED_SLASH_ERRORS = /^(?:http_40[034]|not_found)$/;

/** The same path with the topic in the query alone, where a proxy may have refused the escaped slash in it. */
export function withoutSlashes(path: string): string {
  return path.replace(/^topics\/[^/?]*%2F[^/?]*/, "topic");
}
