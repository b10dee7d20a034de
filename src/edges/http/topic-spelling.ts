/**
 * The topic of a request may stand in its query, which proxies pass on as it is: `/topic/messages?topic=room/1` is
 * `/topics/room%2F1/messages`. Many decode a path, merge its slashes or refuse `%2F` in it. Routes know the path alone; requests are put into
 * that spelling at the door. Pure.
 */
import { JangadaError } from "../../errors.js";
import { Query } from "./query.js";
import { decodeSegment, pathOf, TOPICS_PREFIX } from "./topic-path.js";

/** The endings of a topic's paths. */
const PARTS = ["", "/messages", "/retained", "/stream"] as const;
/** Before `PARTS` when the topic is in the query. */
const IN_QUERY = "/topic";

/** Rewrites a request target to have its topic in the path. Throws `invalid_request` for a missing or malformed topic. */
export function withTopicInPath(url: string): string {
  const path = pathOf(url);
  if (path === IN_QUERY || path.startsWith(`${IN_QUERY}/`)) {
    const topic = new Query(url).one("topic") ?? "";
    if (topic === "")
      throw new JangadaError("invalid_request", "?topic= is missing: /topic/messages?topic=room/1");
    return respelled(url, topic, (part) => path === `${IN_QUERY}${part}`);
  }
  return path.startsWith(TOPICS_PREFIX) && url.includes("topic=") ? mended(url, path) : url;
}

/**
 * Clients that also support older nodes name the topic in both places. The query wins if the path could be a proxy's
 * rewriting of the same topic; otherwise it is ignored.
 */
function mended(url: string, path: string): string {
  const [topic, another] = new Query(url).all("topic");
  if (topic === undefined || another !== undefined) return url;
  const left = flattened(decodeSegment(path));
  return respelled(url, topic, (part) => left === flattened(`${TOPICS_PREFIX}${topic}${part}`));
}

function respelled(url: string, topic: string, isPart: (part: string) => boolean): string {
  const part = PARTS.find(isPart);
  if (part === undefined) return url;
  return `${TOPICS_PREFIX}${encodeURIComponent(topic)}${part}${url.slice(url.indexOf("?"))}`;
}

/** Normalises a decoded path as proxies do: slashes merged, dot segments resolved (RFC 3986, 5.2.4). */
function flattened(path: string): string {
  const levels: string[] = [];
  for (const level of path.split("/")) {
    if (level === "..") levels.pop();
    else if (level !== "" && level !== ".") levels.push(level);
  }
  return levels.join("/");
}
