/**
 * Extracts the topic from a URL. It is either one percent-encoded path segment (`/topics/room%2F1/messages`),
 * in which `..` has no special meaning, or a query parameter (`/topic/messages?topic=room/1`), because many
 * proxies rewrite paths. Requests are converted to the first form before routing.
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
/** The URL path segments that may follow the topic name, such as `messages` in `/topics/a/messages`. */
const BELOW_TOPIC: ReadonlySet<string | undefined> = new Set([
  "imported",
  "messages",
  "records",
  "requests",
  "retained",
  "series",
  "stream",
]);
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
      "An MQTT topic name, percent-encoded: `sensors/a` is `sensors%2Fa`. If a proxy rewrites paths, use the `/topic` routes, which take the topic in the query.",
    ),
};

/** Returns the decoded path segment after `/topics/`. Throws `invalid_request` for a malformed escape. */
export function topicSegment(url: string): string {
  const rest = pathBelow(TOPICS_PREFIX, url);
  const end = rest.indexOf("/");
  return decodeSegment(end === -1 ? rest : rest.slice(0, end));
}

/**
 * Suggests correct URLs for an unmatched path whose topic probably has unescaped slashes. For
 * `/topics/a/b/messages` it returns `/topics/a%2Fb/messages` and `/topic/messages?topic=a/b`. Returns a
 * generic example if the path is unsuitable for quoting, and `null` if it is not under `/topics/`.
 */
export function topicSpellings(url: string): { readonly inPath: string; readonly inQuery: string } | null {
  const path = pathOf(url);
  if (!path.startsWith(TOPICS_PREFIX)) return null;
  const levels = path.slice(TOPICS_PREFIX.length).split("/");
  const end = levels.length > 1 && BELOW_TOPIC.has(levels.at(-1)) ? `/${levels.pop()}` : "";
  const inPath = `${TOPICS_PREFIX}${levels.join("%2F")}${end}`;
  const isRepeatable = levels.length > 1 && !BELOW_TOPIC.has(levels.at(-2)) && REPEATABLE.test(inPath);
  return isRepeatable ? { inPath, inQuery: `/topic${end}?topic=${levels.join("/")}` } : EXAMPLE;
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
/** The path prefix that replaces `/topics/:topic` when the topic is given as `?topic=`. */
const IN_QUERY = "/topic";

/**
 * Rewrites a request target to have its topic in the path. Throws `invalid_request` for a missing or
 * malformed topic.
 */
export function withTopicInPath(url: string): string {
  const path = pathOf(url);
  if (path === IN_QUERY || path.startsWith(`${IN_QUERY}/`)) {
    const topic = new Query(url).one("topic") ?? "";
    if (topic === "") throw invalid("?topic= is missing: /topic/messages?topic=room/1");
    return respelled(url, topic, (part) => path === `${IN_QUERY}${part}`);
  }
  return path.startsWith(TOPICS_PREFIX) && url.includes("topic=") ? withTopicOfQuery(url, path) : url;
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
 * in `?topic=`, so `/topics/a/b/messages?topic=a/b` gets the path `/topics/a%2Fb/messages`. The URL is left
 * unchanged if the two names differ in a way that no proxy would cause.
 */
function withTopicOfQuery(url: string, path: string): string {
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
