/**
 * GET /topics/:topic/stream and GET /stream: works out filters, cursor and format, and opens the
 * stream. The cursor, from the strongest: the `Last-Event-ID` header (a browser reconnects with it while its
 * URL still holds the first one), `?lastEventId=` (polyfills), `?from=`.
 */
import type { IncomingMessage } from "node:http";
import type { FastifyReply, FastifyRequest } from "fastify";
import * as z from "zod";
import { JangadaError, NO_MEMORY_FOR_CLIENTS } from "../../../errors.js";
import { limits } from "../../../limits/limits.js";
import {
  consumerOfDeadTopic,
  isStoredName,
  isTopicFilter,
  isWildcard,
} from "../../../topic-names/topic-name.js";
import { FilterSet } from "../../../topics/filter-set.js";
import { readableFilters } from "../access/stream-rights.js";
import { caughtUp, isLost, positionHeader, positionHeaderSchema } from "../consistency.js";
import type { HttpContext } from "../context.js";
import { preferredType } from "../request/accept.js";
import { flag, flagAlias, Query } from "../request/query.js";
import { topicFilterOf, topicParams } from "../request/topic-path.js";
import {
  EVENT_STREAM_TYPE,
  eventFormatsFor,
  NDJSON_TYPE,
  readCursor,
  type StreamFormat,
  type StreamFormats,
} from "../stream/stream-formats.js";
import { type StreamPlan, streamHeaders } from "../stream/streams.js";
import type { Route, RouteContext } from "./route.js";
import { topicNamed } from "./topics.js";

const NO_SHARES = "streams have no shares: ask for the filter behind $share/NAME/, or subscribe over MQTT";

function filtersOf(names: readonly string[]): FilterSet {
  if (names.length === 0) throw new JangadaError("invalid_request", "?topic= is missing");
  if (names.length > limits.streamFiltersMax) {
    throw new JangadaError(
      "too_many_subscriptions",
      `a stream has at most ${limits.streamFiltersMax} filters`,
    );
  }
  for (const name of names) {
    if (name.startsWith("$share/")) throw new JangadaError("invalid_topic", NO_SHARES);
    if (!isTopicFilter(name)) throw new JangadaError("invalid_filter");
    if (!isWildcard(name) && !isStoredName(name)) throw new JangadaError("invalid_topic");
  }
  return new FilterSet(names.map((filter) => ({ filter, qos: 0 })));
}

function formatOf(
  request: IncomingMessage,
  query: Query,
  formats: StreamFormats,
  isBare: boolean,
): StreamFormat {
  const asked = query.one("format");
  if (asked !== undefined && asked !== "json") {
    throw new JangadaError("invalid_request", "?format= is either json or left out");
  }
  const type = preferredType(request.headers.accept, [EVENT_STREAM_TYPE, NDJSON_TYPE]);
  if (type === null)
    throw new JangadaError("not_acceptable", "Accept has neither text/event-stream nor application/x-ndjson");
  if (type === NDJSON_TYPE) return formats.lines;
  const { raw, records } = eventFormatsFor(request.headers, formats);
  return isBare && asked === undefined ? raw : records;
}

/** The id that the header brings; the empty one means none (WHATWG HTML, 9.2.4). */
function headerCursor(request: IncomingMessage): string | undefined {
  const header = request.headers["last-event-id"];
  const id = Array.isArray(header) ? header[0] : header;
  return id === "" ? undefined : id;
}

function queryCursor(query: Query): string | undefined {
  const id = query.one("lastEventId") ?? query.one("last_event_id");
  return id === "" ? undefined : id;
}

/** Throws `JangadaError` for an invalid request. */
export function streamPlanOf(
  context: Pick<HttpContext, "broker">,
  formats: StreamFormats,
  request: IncomingMessage,
  single: boolean,
): StreamPlan {
  const url = request.url ?? "";
  const query = new Query(url);
  const filters = filtersOf(single ? [topicFilterOf(url)] : query.all("topic"));
  const resumed = headerCursor(request);
  const retained = query.flag("retained", "retain");
  const given = resumed ?? queryCursor(query) ?? query.one("from");
  const cursor = given === undefined ? undefined : readCursor(given);
  const format = formatOf(request, query, formats, single && filters.exactTopic !== null);
  const start = startOf(context, cursor?.id, resumed === undefined);
  return {
    filters,
    format,
    start,
    lostId: cursor && typeof start === "number" && isLost(cursor.id, start) ? cursor.id : undefined,
    retained: retained ? retainedFor(cursor, resumed !== undefined) : "none",
  };
}

function retainedFor(
  cursor: ReturnType<typeof readCursor> | undefined,
  isReconnect: boolean,
): StreamPlan["retained"] {
  if (cursor?.isRetainedToCome === true) return "older";
  return isReconnect ? "none" : "all";
}

function startOf(
  { broker }: Pick<HttpContext, "broker">,
  cursor: string | undefined,
  fromQuery: boolean,
): StreamPlan["start"] {
  if (cursor === undefined) return "live";
  if (fromQuery && cursor === "earliest") return "earliest";
  return broker.positionOf(cursor);
}

/** Without auto-creation a stream of a missing topic could wait for ever, so it is refused. */
async function assertTopicsExist(context: HttpContext, filters: FilterSet): Promise<void> {
  if (context.autoCreate) return;
  for (const { filter } of filters.filters) {
    // The topic of dead letters comes with the first of them, whatever the setting.
    if (!isWildcard(filter) && consumerOfDeadTopic(filter) === null)
      await caughtUp(context, () => topicNamed(context.broker, filter));
  }
}

/** A stream needs no leader: a browser that is refused one gives up for good. */
function assertReadable({ broker }: HttpContext): void {
  const readiness = broker.readiness();
  if (!readiness.ready && !readiness.canRead) throw new JangadaError("not_ready", readiness.reason);
}

async function open(
  request: FastifyRequest,
  reply: FastifyReply,
  context: RouteContext,
  single: boolean,
): Promise<FastifyReply> {
  const { gate, guard, streams, streamFormats } = context;
  assertReadable(context);
  const plan = await caughtUp(context, () => streamPlanOf(context, streamFormats, request.raw, single));
  // Before the client may learn whether a topic exists.
  const head = await guard.admit(request.raw, (login) => {
    readableFilters(gate, login, plan.filters);
    return streamHeaders(plan.format, login);
  });
  if (request.method === "HEAD") return reply.headers({ ...positionHeader(context), ...head }).send();
  await assertTopicsExist(context, plan.filters);
  if (!context.broker.takesClients) throw new JangadaError("memory_full", NO_MEMORY_FOR_CLIENTS);
  // The reply is still unsent, so a failure here can be answered with a problem.
  await guard.admit(request.raw, (login) => {
    const headers = { ...context.cors.headersFor(request.headers.origin), ...positionHeader(context) };
    streams.open(request.raw, reply.raw, plan, login, headers);
  });
  return reply.hijack();
}

/** Describes the parameters that `streamPlanOf` reads. */
const streamQuery = {
  lastEventId: z
    .string()
    .optional()
    .describe("Starts after this event id. The Last-Event-ID header is stronger."),
  last_event_id: z.string().optional().describe("Another spelling of `lastEventId`."),
  from: z
    .string()
    .optional()
    .describe("`earliest`, or an event id to start after. Without any cursor a stream starts live."),
  format: z.enum(["json"]).optional().describe("The envelope instead of the bare payload."),
  retained: flag.describe(
    "Matching retained messages come first, without an id of their own; when a client reconnects by header, only if the connection was lost among them.",
  ),
  retain: flagAlias("retained"),
};

const BOTH_ROUTES = {
  method: "GET",
  tag: "streams",
  requires: "admission",
  headers: { "Last-Event-ID": z.string().optional().describe("Starts after this event id.") },
  answers: [
    {
      status: 200,
      description:
        "Events until either side closes the connection. `event: gap` tells of trimmed history, `event: deleted` that the topic is gone, `event: binary` of a payload in base64; an `EventSource` is told its place by `event: position`, without data. Line ends within a bare payload arrive as LF; the envelope keeps every byte.",
      body: { [EVENT_STREAM_TYPE]: z.string(), [NDJSON_TYPE]: z.string() },
      headers: positionHeaderSchema,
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
  ],
} as const;

export const streamRoutes: readonly Route[] = [
  {
    ...BOTH_ROUTES,
    operationId: "topicStream",
    path: "/topics/:topic/stream",
    summary: "Streams a topic (the payload) or a filter (the envelope)",
    params: topicParams,
    query: streamQuery,
    serve: (request, reply, context) => open(request, reply, context, true),
  },
  {
    ...BOTH_ROUTES,
    operationId: "stream",
    path: "/stream",
    summary: "Streams several filters (the envelope)",
    query: { topic: z.array(z.string()).min(1).max(limits.streamFiltersMax), ...streamQuery },
    serve: (request, reply, context) => open(request, reply, context, false),
  },
];
