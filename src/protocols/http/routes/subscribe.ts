/** The routes that open event streams: GET /topics/:topic/stream, GET /stream, POST /stream and POST /streams. */
import type { FastifyReply, FastifyRequest } from "fastify";
import * as z from "zod";
import { invalid } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { publisherQuery } from "../access/publisher-permission.ts";
import { assertMayReadAny } from "../access/stream-permissions.ts";
import { POSITION_HEADER } from "../consistency.ts";
import type { HttpContext } from "../context.ts";
import { presenceUserQuery } from "../message/presence-user.ts";
import { parseJsonBody } from "../request/json-body.ts";
import { flagAlias, Query } from "../request/query.ts";
import { replayQuery } from "../request/replay.ts";
import { topicParams } from "../request/topic-path.ts";
import { type StreamFilter, streamFilterSchema } from "../stream/filter-starts.ts";
import { EVENT_STREAM_TYPE, NDJSON_TYPE } from "../stream/stream-formats.ts";
import { SCOPE_HEADER } from "../stream/streams.ts";
import { watchQuery } from "../stream/watch-plan.ts";
import { JSON_TYPE, retainedPageSchema } from "./history-page.ts";
import type { Route, RouteContext } from "./route.ts";
import { openSharedStreams, sharedBody } from "./shared-streams.ts";
import { APPLIED_HEADER, assertReadable, openStream } from "./stream-opening.ts";
import { listValues } from "./watch-list.ts";

const streamBody = z
  .strictObject({
    topics: z
      .array(z.union([z.string(), streamFilterSchema], "must be a filter, or {topic, from, since, retained}"))
      .min(1)
      .describe(`Up to ${limits.streamFiltersMax} topic filters, each as text or with its own start.`),
  })
  .meta({ id: "StreamRequest" });

function postedFilters(request: FastifyRequest, { spareHeapBytes }: RouteContext): StreamFilter[] {
  const { topics = [] } = parseJsonBody(request, streamBody, { entries: undefined, spareHeapBytes }) ?? {};
  // Free the body, because the request lives as long as its stream.
  request.body = undefined;
  return topics.map((entry) => (typeof entry === "string" ? { topic: entry } : entry));
}

async function open(
  request: FastifyRequest,
  reply: FastifyReply,
  context: RouteContext,
  isSingle: boolean,
): Promise<FastifyReply | string | Buffer> {
  assertReadable(context);
  const response = reply.raw;
  const call = {
    response,
    url: request.raw.url ?? "",
    isSingle,
    entries: request.method === "POST" ? postedFilters(request, context) : undefined,
    warn: context.warnings.to(response),
  };
  if (call.url.includes("list") && new Query(call.url).flag("list")) return listValues(context, reply, call);
  const empty = await openStream(context, {
    ...call,
    headers: request.headers,
    connections: 1,
    output: () => context.streams.outputOf(response),
  });
  return empty === undefined
    ? hijacked(reply, context)
    : reply.code(empty.status).headers(empty.headers).send();
}

async function openShared(
  request: FastifyRequest,
  reply: FastifyReply,
  context: RouteContext,
): Promise<FastifyReply> {
  assertReadable(context);
  const { spareHeapBytes } = context;
  const body = parseJsonBody(request, sharedBody, { entries: undefined, spareHeapBytes });
  if (body === undefined) throw invalid("the body is missing: list the streams in it");
  request.body = undefined;
  await openSharedStreams(context, reply.raw, body);
  return hijacked(reply, context);
}

/** Takes the response of an open stream away from Fastify, and releases the memory of the request's body. */
function hijacked(reply: FastifyReply, { bodies }: HttpContext): FastifyReply {
  bodies.release(reply.request.raw);
  return reply.hijack();
}

/** A client that may read nothing yet can wait for access, but must not make the node read a large body. */
async function assertMayPost(
  request: Pick<FastifyRequest["raw"], "headers" | "socket" | "url">,
  { guard, gate }: Pick<HttpContext, "guard" | "gate">,
  mayWait = new Query(request.url ?? "").flag("waitForAccess"),
): Promise<void> {
  const { "content-length": length, "content-encoding": encoding } = request.headers;
  const isSmall = encoding === undefined && Number(length) <= limits.managementBodyBytesMax;
  await guard.admit(request, (identity) =>
    assertMayReadAny(gate, identity, { waitsForAccess: isSmall && mayWait }),
  );
}

/** The OpenAPI schemas of the query parameters that `streamPlanOf` parses. */
const streamQuery = {
  lastEventId: z
    .string()
    .optional()
    .describe("Starts after this event id. The Last-Event-ID header takes precedence."),
  // Give this parameter a distinct name in generated Go clients, where `last_event_id` and `lastEventId`
  // would both become `LastEventId`.
  last_event_id: z
    .string()
    .optional()
    .meta({ description: "An alias of `lastEventId`.", "x-go-name": "LastEventIdAlias" }),
  from: z
    .string()
    .optional()
    .describe(
      "Where to start: `earliest`, or after an event id. Without a start position, the stream delivers only new messages.",
    ),
  ...replayQuery,
  latest: z
    .string()
    .optional()
    .describe(
      "Sends only the newest message of each changed topic, at most once per this interval, such as `250ms` or `1s`. It cannot be combined with `until`.",
    ),
  format: z
    .enum(["json", "raw"])
    .optional()
    .describe(
      "`json` sends each message in a JSON envelope, and is the default for filters. `raw` sends only the payload, and is the default for a single topic without `publisher`.",
    ),
  event: z
    .enum(["name", "topic"])
    .optional()
    .describe(
      "Sets each SSE event's name to the name that its publisher gave (`name`) or to its topic (`topic`). A message without an allowed name is sent as an unnamed event.",
    ),
  until: z
    .enum(["end"])
    .optional()
    .describe(
      "Sends `event: end` and closes the stream after the first message that was published with `end=true`.",
    ),
  retained: z
    .boolean()
    .optional()
    .describe(
      "Sends the matching retained messages first, without event ids of their own. After a reconnect with Last-Event-ID, they are sent only if the connection was lost while they were being delivered.",
    ),
  retain: flagAlias("retained"),
  ...watchQuery,
  ...publisherQuery,
  waitForAccess: z
    .boolean()
    .optional()
    .describe(
      "Opens the stream for an authenticated client even if it may not yet read any topic that a filter matches, instead of returning 403.",
    ),
  ...presenceUserQuery,
  presence: z
    .string()
    .optional()
    .describe(
      "A presence topic. It has the retained message `{user, since, info}` while this stream, or another connection with the same presence, is open. Requires permission to write the topic.",
    ),
  info: z.string().optional().describe("The `info` field of the `presence` message: text of up to 1 KiB."),
  replaceInfo: z
    .boolean()
    .optional()
    .describe("Shows this `info` even while another connection holds the presence with its own."),
  grace: z
    .string()
    .optional()
    .describe(
      "How long the `presence` remains after the stream closes, in seconds or with a unit (`2m`). Defaults to 10 seconds.",
    ),
};

const ALL_ROUTES = {
  method: "GET",
  tag: "streams",
  requires: "admission",
  isCompressed: true,
  headers: { "Last-Event-ID": z.string().optional().describe("Starts after this event id.") },
  responses: [
    {
      status: 200,
      description:
        "A stream of events that lasts until either side closes the connection. `event: gap` reports removed history, `event: deleted` a deleted topic, and `event: end` that the final message was sent. `event: binary` carries a base64 payload. `event: position` has no data, and gives an `EventSource` its resume position. Line endings in a raw payload arrive as LF; the JSON envelope preserves every byte.",
      body: { [EVENT_STREAM_TYPE]: z.string(), [NDJSON_TYPE]: z.string(), [JSON_TYPE]: retainedPageSchema },
      headers: {
        [APPLIED_HEADER]: z
          .string()
          .optional()
          .describe(
            "Lists which of the parameters `last`, `since`, `presence`, `until`, `latest`, `publisher` and `watch` were applied.",
          ),
        [SCOPE_HEADER]: z
          .string()
          .describe(
            "A hash of what the stream may read. It differs after a reconnect if the client has gained or lost topics.",
          ),
        [POSITION_HEADER]: z
          .string()
          .describe(
            "The event id of the newest message that this node has applied. If the request has `last`, `since` or `presence` but no event id, this is the stream's start position instead.",
          ),
      },
    },
    {
      status: 204,
      description:
        "With `until=end`, the client has already received the final message. With `preferList`, it should list the values.",
    },
  ],
  errors: [
    "invalid_topic",
    "invalid_filter",
    "invalid_cursor",
    "forbidden",
    "topic_not_found",
    "not_acceptable",
    "too_many_subscriptions",
    "too_many_topics",
    "not_ready",
    "outcome_unknown",
    "retained_full",
    "disk_full",
  ],
} as const;

export const streamRoutes: readonly Route[] = [
  {
    ...ALL_ROUTES,
    operationId: "topicStream",
    path: "/topics/:topic/stream",
    summary: "Subscribes to a topic (raw payloads) or a filter (JSON envelopes) with Server-Sent Events",
    params: topicParams,
    query: streamQuery,
    serve: (request, reply, context) => open(request, reply, context, true),
  },
  {
    ...ALL_ROUTES,
    operationId: "stream",
    path: "/stream",
    summary: "Subscribes to several topic filters (JSON envelopes) with Server-Sent Events",
    query: {
      topic: z
        .array(z.string())
        .max(limits.streamFiltersMax)
        .optional()
        .describe(
          "The topic filters to subscribe to. Required unless the request has `presence` or `ticket`.",
        ),
      ticket: z
        .string()
        .optional()
        .describe("A ticket from POST /tickets. It replaces the credentials, `topic` and `presence`."),
      ...streamQuery,
    },
    serve: (request, reply, context) => open(request, reply, context, false),
  },
  {
    ...ALL_ROUTES,
    method: "POST",
    operationId: "postStream",
    path: "/stream",
    summary: "Subscribes to topic filters that do not fit in a URL, or that each have their own start",
    query: streamQuery,
    body: streamBody,
    bodyBytesMax: limits.streamBodyBytesMax,
    assertPermissions: (request, context) => assertMayPost(request, context),
    serve: (request, reply, context) => open(request, reply, context, false),
  },
  {
    method: "POST",
    tag: "streams",
    requires: "admission",
    operationId: "sharedStreams",
    path: "/streams",
    summary: "Opens several streams in one response, each with its own filters, options and position",
    body: sharedBody,
    bodyBytesMax: limits.streamBodyBytesMax,
    assertPermissions: (request, context) => assertMayPost(request, context, true),
    responses: [
      {
        status: 200,
        description:
          "The events of all streams. `event: stream` has the `index` of the stream to which the following events belong. For each stream, the first has the `status`, `headers` and error `body` that its own response would have had, and the last has `isOver`.",
        body: { [EVENT_STREAM_TYPE]: z.string() },
      },
    ],
    errors: ["not_ready"],
    serve: openShared,
  },
];
