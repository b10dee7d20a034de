/**
 * Parses the query parameters that are specific to a request-reply call (`POST /topics/:topic/requests`):
 * `timeout`, `reply`, `match` and `client`.
 */

import * as z from "zod";
import { readDuration } from "../../../../common/units.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { FIELD_RULE, type FieldPath, parseFieldPath } from "../../../base/fields/syntax.ts";
import { limits } from "../../../base/limits/limits.ts";
import { filterMatches, isTopicFilter } from "../../../base/topic-names/topic-name.ts";
import { switchOf } from "../../../config/kinds.ts";
import { refuseAmbiguous } from "../../duration-rules.ts";
import { Query } from "../request/query.ts";
import { assertWritable } from "../request/topic-path.ts";
import { publishQuery } from "./publish-target.ts";

const TIMEOUT_SECONDS_DEFAULT = 10;
const TIMEOUT_SECONDS_MAX = limits.requestTimeoutMsMax / 1_000;

export interface RequestTarget {
  readonly timeoutMs: number;
  /**
   * The topic or filter on which the reply is expected (`?reply=`), or `null` for a generated Response Topic.
   */
  readonly reply: string | null;
  readonly match: FieldPath | null;
  readonly client: string | null;
}

/**
 * The OpenAPI schemas of the request-reply query parameters, which `requestTargetOf` and `publishTargetOf`
 * parse.
 */
export const requestQuery = {
  timeout: z
    .number()
    .positive()
    .max(TIMEOUT_SECONDS_MAX)
    .default(TIMEOUT_SECONDS_DEFAULT)
    .describe(
      "How many seconds to wait for the reply. The request message expires at the same time. A duration such as `500ms` is also accepted.",
    ),
  reply: z
    .string()
    .optional()
    .describe(
      "A topic or filter whose next message is the reply, for devices that reply on their own topics. Requires permission to read every matching topic.",
    ),
  match: z
    .string()
    .optional()
    .describe(
      `Used with \`reply\` to accept only a reply that has the same value as the request in one field. Give ${FIELD_RULE}.`,
    ),
  client: z
    .string()
    .optional()
    .describe(
      "Makes the request fail immediately unless an MQTT client with this id is connected. Requires permission to read `$clients/ID`.",
    ),
  qos: publishQuery.qos,
  event: publishQuery.event,
};

/**
 * The publish parameters that request-reply does not support. They are rejected rather than ignored, so that
 * a command with a delay is not sent immediately.
 */
const ONLY_OF_PUBLISHES = Object.keys(publishQuery).filter((name) => !(name in requestQuery));

function timeoutMsOf(query: Query): number {
  const text = query.one("timeout") ?? `${TIMEOUT_SECONDS_DEFAULT}`;
  const timeoutMs = readDuration(
    text,
    { plain: "s", mostMs: limits.requestTimeoutMsMax },
    refuseAmbiguous("?timeout="),
  );
  if (timeoutMs) return timeoutMs;
  throw invalid(
    `?timeout= is a number of seconds above 0 and up to ${TIMEOUT_SECONDS_MAX}, or has a unit, as in 500ms`,
  );
}

function replyOf(query: Query, topic: string): string | null {
  const reply = query.one("reply") ?? null;
  if (reply === null) return null;
  if (!isTopicFilter(reply) || reply.startsWith("$"))
    throw new JangadaError(
      "invalid_topic",
      "?reply= is a topic or a filter that does not begin with $, with '#' only as the last level and '+' only as a whole level",
    );
  if (filterMatches(reply, topic))
    throw invalid(
      "?reply= includes the request's own topic, where the next request would pass for the reply: name another topic or a narrower filter",
    );
  return reply;
}

function matchOf(query: Query): FieldPath | null {
  const match = query.one("match");
  if (match === undefined) return null;
  if (query.one("reply") === undefined)
    throw invalid("?match= needs ?reply=, the topic on which the device replies");
  return parseFieldPath(match, (cause) => invalid(`?match= ${cause}: it is ${FIELD_RULE}`));
}

/**
 * Parses the options of a request-reply call from its URL, such as the timeout and the reply topic. `topic`
 * is where the request will be published. Throws `invalid_topic` or `invalid_request`.
 */
export function requestTargetOf(url: string, topic: string): RequestTarget {
  assertWritable(topic);
  const query = new Query(url);
  const unfit = ONLY_OF_PUBLISHES.find((name) => query.all(name).some((value) => switchOf(value) !== false));
  if (unfit !== undefined)
    throw invalid(
      `a request is published at once and expires with its ?timeout=: leave ?${unfit}= out, or publish to /topic/messages`,
    );
  const client = query.one("client") === undefined ? null : query.required("client");
  return { timeoutMs: timeoutMsOf(query), reply: replyOf(query, topic), match: matchOf(query), client };
}
