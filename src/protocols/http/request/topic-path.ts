/**
 * Extracts the topic from a URL, which can name it in three ways. Requests are converted to the first before
 * routing, so permissions, limits and logs treat all three alike.
 *
 * - One percent-encoded path segment, in which `..` has no special meaning: `/topics/room%2F1/messages`.
 * - Several segments, before `/messages`, `/stream` or `/retained`: `/topics/room/1/messages`.
 * - A query parameter, for names that a client or proxy would alter in a path: `/topic/messages?topic=room/1`.
 */
import type { IncomingMessage } from "node:http";
import * as z from "zod";
import { ERROR_CODES, invalid, JangadaError } from "../../../base/errors.ts";
import {
  isDeadTopic,
  isReplyTopic,
  isStoredName,
  isTopicFilter,
  isTopicName,
} from "../../../base/topic-names/topic-name.ts";
import { type ParameterSchemas, Query, type ValuesOf } from "./query.ts";

const TOPICS_PREFIX = "/topics/";
/** The path suffixes that may follow `/topics/:topic`. */
const PARTS = [
  "",
  "/imported",
  "/messages",
  "/records",
  "/requests",
  "/retained",
  "/retained/payload",
  "/series",
  "/stream",
] as const;
/** Matches a path whose topic has unencoded slashes, and captures the topic and the suffix. */
const WITH_SLASHES = /^\/topics\/([^/]*\/.*)(\/(?:messages|stream|retained))$/;
/** Matches a decoded topic with an empty, `.` or `..` level, which clients and proxies remove from a path. */
const FRAGILE_LEVEL = /(?:^|\/)\.{0,2}(?:\/|$)/;
/** Matches the paths that are safe to quote in an error message: short, printable ASCII. */
const REPEATABLE = /^[\x21-\x7e]{1,200}$/;
const ONLY_DEAD_LETTERS =
  "only the cluster writes to a topic under $dead/: a worker gives a message up by acknowledging it as `dead`, or in MQTT with a failure code";
const EXAMPLE = { inPath: "/topics/room%2F1/messages", inQuery: "/topic/messages?topic=room/1" };

/**
 * Returns the still percent-encoded path of a request URL. It strips the scheme and host that proxies may
 * include (RFC 9112, 3.2.2).
 */
export function pathOf(url: string): string {
  const path = url.startsWith("/") ? url : url.replace(/^https?:\/\/[^/?#]*/i, "");
  const end = path.search(/[?#]/);
  return end === -1 ? path : path.slice(0, end);
}

/**
 * Returns the path as the client sees it, by prepending a proxy's `X-Forwarded-Prefix` if that has only safe
 * characters.
 */
export function publicPath({ headers }: Pick<IncomingMessage, "headers">, path: string): string {
  const prefix = headers["x-forwarded-prefix"];
  return typeof prefix === "string" && /^(?:\/[\w.~-]+)+\/?$/.test(prefix)
    ? `${prefix.replace(/\/$/, "")}${path}`
    : path;
}

/**
 * Returns the part of the URL's path after `prefix`, without decoding it. Throws `not_found` unless the path
 * literally starts with `prefix`. The router also accepts encoded spellings such as `/%74opics/`, which would
 * be cut at the wrong place.
 */
function pathBelow(prefix: string, url: string): string {
  const path = pathOf(url);
  if (!path.startsWith(prefix)) throw new JangadaError("not_found");
  return path.slice(prefix.length);
}

/** Decodes one segment of a path. Throws `invalid_request` for a malformed escape. */
export function decodeSegment(segment: string): string {
  if (!segment.includes("%")) return segment;
  try {
    return decodeURIComponent(segment);
  } catch {
    throw invalid("the path has a malformed percent-escape; a % of its own is written %25");
  }
}

/**
 * Extracts and validates a URL's path parameters, which are written as `:name` in the route's `path`. Throws
 * `invalid_request` with the schema's message, or the error code that a refinement sets in `params.code`.
 */
export function paramsOf<Declared extends ParameterSchemas>(
  url: string,
  path: string,
  fields: Declared,
): ValuesOf<Declared> {
  const start = path.indexOf(":");
  const names = path.slice(start).split("/");
  const segments = pathBelow(path.slice(0, start), url).split("/");
  const values = Object.entries(fields).map(([name, field]) => {
    const parsed = field.safeParse(decodeSegment(segments[names.indexOf(`:${name}`)] ?? ""));
    if (parsed.success) return [name, parsed.data];
    const [issue] = parsed.error.issues;
    const code = issue?.code === "custom" ? issue.params?.["code"] : undefined;
    throw new JangadaError(code ?? "invalid_request", issue?.message);
  });
  return Object.fromEntries(values);
}

/** The path parameter schemas of the routes under `/topics/:topic`. */
export const topicParams = {
  topic: z
    .string()
    .refine(isStoredName, {
      error: ({ input }) => whyNotStored(String(input)),
      params: { code: "invalid_topic" },
    })
    .describe(
      "An MQTT topic name, percent-encoded: `sensors/a` is `sensors%2Fa`. Slashes may stay unencoded if the path ends with `/messages`, `/stream` or `/retained`. The `/topic` routes take the topic in the query instead.",
    ),
};

/** Returns the decoded path segment after `/topics/`. Throws `invalid_request` for a malformed escape. */
export function topicSegment(url: string): string {
  const rest = pathBelow(TOPICS_PREFIX, url);
  const end = rest.indexOf("/");
  return decodeSegment(end === -1 ? rest : rest.slice(0, end));
}

/**
 * Suggests correct URLs for a refused path whose topic probably has unencoded slashes. For
 * `/topics/a/b/series` it returns `/topics/a%2Fb/series` and `/topic/series?topic=a/b`. Returns a generic
 * example if the path is unsuitable for quoting, and `null` if it is not under `/topics/`.
 */
export function topicSpellings(url: string): { readonly inPath: string; readonly inQuery: string } | null {
  const path = pathOf(url);
  if (!path.startsWith(TOPICS_PREFIX)) return null;
  const rest = path.slice(TOPICS_PREFIX.length);
  const end = PARTS.findLast((part) => rest.endsWith(part)) ?? "";
  const name = rest.slice(0, rest.length - end.length);
  const inPath = `${TOPICS_PREFIX}${name.replaceAll("/", "%2F")}${end}`;
  // In a path such as `/topics/a/stream/`, the mistake is probably after the suffix, and not in the topic.
  const isPastSuffix = end === "" && PARTS.some((part) => part !== "" && name.includes(`${part}/`));
  if (!name.includes("/") || isPastSuffix || !REPEATABLE.test(inPath)) return EXAMPLE;
  return { inPath, inQuery: `/topic${end}?topic=${name.replace(/[&+]/g, encodeURIComponent)}` };
}

/** Throws `invalid_topic` unless clients may publish to a topic of this name, or create it. */
export function assertWritable(name: string): void {
  if (isTopicName(name)) return;
  throw new JangadaError("invalid_topic", isDeadTopic(name) ? ONLY_DEAD_LETTERS : undefined);
}

/** Returns the topic in a publish URL. Throws `invalid_topic` if clients cannot publish to that name. */
export function topicNameOf(url: string): string {
  const name = topicSegment(url);
  if (!isReplyTopic(name)) assertWritable(name);
  return name;
}

/**
 * Throws `invalid_topic` unless `name` is a valid name for a topic to read from. That includes the topics
 * that only the broker writes, such as those for dead letters and alarms.
 */
export function assertStored(name: string): void {
  if (!isStoredName(name)) throw new JangadaError("invalid_topic", whyNotStored(name));
}

function whyNotStored(name: string): string {
  const cause = /[+#]/.test(name) ? "; this route takes one topic, not a filter with wildcards" : "";
  return ERROR_CODES.invalid_topic + cause;
}

/**
 * Returns the topic in the URL of a read request. Throws `invalid_topic` if no messages can be stored under
 * that name.
 */
export function storedNameOf(url: string): string {
  const name = topicSegment(url);
  assertStored(name);
  return name;
}

/** Returns the topic filter in a request URL. Throws `invalid_filter` if it is not valid. */
export function topicFilterOf(url: string): string {
  const filter = topicSegment(url);
  if (!isTopicFilter(filter)) throw new JangadaError("invalid_filter");
  return filter;
}

/** The path prefix that replaces `/topics/:topic` when the topic is given as `?topic=`. */
const IN_QUERY = "/topic";

/**
 * Rewrites a request target to have its topic in one path segment. Throws `invalid_request` for a missing or
 * malformed topic, and `not_found` if a path with unencoded slashes disagrees with `?topic=`.
 */
export function withTopicInPath(url: string): string {
  const path = pathOf(url);
  if (path === IN_QUERY || path.startsWith(`${IN_QUERY}/`)) {
    const topic = new Query(url).one("topic") ?? "";
    if (topic === "") throw invalid("?topic= is missing: /topic/messages?topic=room/1");
    return respelled(url, topic, (part) => path === `${IN_QUERY}${part}`);
  }
  if (!path.startsWith(TOPICS_PREFIX)) return url;
  const topics = url.includes("topic=") ? new Query(url).all("topic") : [];
  return topics.length === 0 ? withSlashesEncoded(url, path) : withTopicOfQuery(url, path, topics);
}

/** Rewrites `/topics/a/b/messages` to `/topics/a%2Fb/messages`. Any other URL is left unchanged. */
function withSlashesEncoded(url: string, path: string): string {
  const [, name, part] = WITH_SLASHES.exec(path) ?? [];
  if (name === undefined) return url;
  if (FRAGILE_LEVEL.test(decodeSegment(name)))
    throw invalid(
      `a path cannot carry a topic with an empty, "." or ".." level; put the topic in the query: ${topicSpellings(url)?.inQuery}`,
    );
  return `${TOPICS_PREFIX}${name.replaceAll("/", "%2F")}${part}${url.slice(url.search(/[?#]|$/))}`;
}

/**
 * Rewrites `/session?id=ID` and `/client?id=ID` to have the id in the path. The query form exists because
 * HTTP clients normalize `.` and `..` in paths, and proxies change slashes. Throws `invalid_request` for a
 * missing id.
 */
export function withIdInPath(url: string): string {
  const path = pathOf(url);
  if (path !== "/session" && path !== "/client") return url;
  return `${path}s/${encodeURIComponent(new Query(url).required("id"))}${url.slice(url.indexOf("?"))}`;
}

/**
 * Repairs a URL whose topic name a proxy has altered, for example by decoding `%2F`. It uses the intact name
 * in `?topic=`, so `/topics/a/b/messages?topic=a//b` gets the path `/topics/a%2F%2Fb/messages`. If the two
 * names differ in a way that it cannot explain, it leaves an encoded path unchanged, and refuses one with slashes.
 */
function withTopicOfQuery(url: string, path: string, [topic = "", another]: readonly string[]): string {
  const left = flattened(decodeSegment(path));
  const isPart = (part: string): boolean => left === flattened(`${TOPICS_PREFIX}${topic}${part}`);
  const repaired = another === undefined ? respelled(url, topic, isPart) : url;
  // A proxy may have decoded and altered the name, so the path could lead to the wrong topic. The client
  // library reacts to `not_found` by sending the topic only in the query.
  if (WITH_SLASHES.test(pathOf(repaired)))
    throw new JangadaError(
      "not_found",
      `?topic= differs from the topic in the path, or is repeated; name the topic once, as in ${EXAMPLE.inQuery}`,
    );
  return repaired;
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
