/**
 * GET /topics/:topic/stream, GET /stream and POST /stream authorize a request and open an event stream. The
 * request is parsed in stream-plan.ts.
 */
import type { FastifyReply, FastifyRequest } from "fastify";
import * as z from "zod";
import type { Identity } from "../../../base/access/model.js";
import { JangadaError } from "../../../base/errors.js";
import { limits } from "../../../base/limits/limits.js";
import { isDeadTopic, isWildcard } from "../../../base/topic-names/topic-name.js";
import type { PresenceRequest } from "../../../services/presences.js";
import { hasRates, type UserAccount } from "../../../services/security/usage.js";
import type { FilterSet } from "../../../topics/filter-set.js";
import { findReplayStart } from "../../replay-rules.js";
import { publisherQuery } from "../access/publisher-permission.js";
import { assertMet } from "../access/requirement.js";
import {
  assertMayReadAny,
  checkStreamQuota,
  readableFilters,
  reserveStreamQuota,
  withStreamQuota,
} from "../access/stream-permissions.js";
import { caughtUp, POSITION_HEADER, positionHeader } from "../consistency.js";
import type { HttpContext } from "../context.js";
import { marksOf } from "../message/marks.js";
import { presenceUserQuery } from "../message/presence-user.js";
import { parseJsonBody } from "../request/json-body.js";
import { type CorsHeaders, exposing } from "../request/origins.js";
import { flagAlias, Query } from "../request/query.js";
import { replayQuery } from "../request/replay.js";
import { isTicketAddress } from "../request/ticket-address.js";
import { topicParams } from "../request/topic-path.js";
import { withEndToCome } from "../stream/cursor.js";
import { findFilterStarts, type StreamFilter, streamFilterSchema } from "../stream/filter-starts.js";
import { isHidden, pastHidden } from "../stream/hidden-history.js";
import { EVENT_STREAM_TYPE, NDJSON_TYPE } from "../stream/stream-formats.js";
import { type StreamPlan, startingAfter, streamPlanOf, subjectOf } from "../stream/stream-plan.js";
import { StreamPresence } from "../stream/stream-presence.js";
import { streamHeaders } from "../stream/streams.js";
import type { Route, RouteContext } from "./route.js";
import { topicNamed } from "./topics.js";

/**
 * Throws `topic_not_found` if an event stream names a topic that does not exist, unless topics are created
 * automatically. Publishing would not create the topic, so the client could wait for messages forever.
 */
async function assertTopicsExist(context: HttpContext, { asked }: FilterSet): Promise<void> {
  if (context.autoCreate) return;
  for (const { filter, within } of asked) {
    // A client that waits for access to a topic must not learn whether it exists.
    if (within !== undefined) continue;
    // A consumer's dead-letter topic need not exist yet. It is created when the first failed message is moved
    // there, even if automatic topic creation is off.
    if (!isWildcard(filter) && !isDeadTopic(filter))
      await caughtUp(context, () => topicNamed(context.broker, filter));
  }
}

/**
 * Throws `not_ready` if this node cannot read messages for an event stream. It does not throw merely because
 * there is no leader, since the stream can stay open through that temporary outage.
 */
function assertReadable({ broker }: HttpContext): void {
  const readiness = broker.readiness();
  if (!readiness.ready && !readiness.canRead) throw new JangadaError("not_ready", readiness.reason);
}

const NO_FOREIGN_PRESENCE =
  "pages of this origin may not hold a presence here: give the page a ticket, or name its origin in --cors-origins";
const APPLIED_HEADER = "Jangada-Applied";
const APPLIED = /(?<=[?&])(?:last|since|presence|until|latest|publisher)(?==)/g;

/**
 * Adds the `Jangada-Applied` response header, which lists those of the query parameters `last`, `since`,
 * `presence`, `until`, `latest` and `publisher` that the request used. Older releases silently ignore them,
 * so the header tells the client that they took effect.
 */
function withApplied(url: string | undefined, headers: CorsHeaders): CorsHeaders {
  const names = url?.match(APPLIED);
  if (!names) return headers;
  return { ...exposing(headers, APPLIED_HEADER), [APPLIED_HEADER]: names.join(", ") };
}

/**
 * A function that authenticates the request and calls `authorize` with the client's identity, like
 * `Guard.admit`.
 */
type Admit = <Result>(authorize: (identity: Identity) => Result) => Promise<Result>;

/**
 * Authorizes a request for an event stream, and returns its topic filters, restricted to the topics that the
 * client may read. Throws if a filter covers no such topic. Also throws if the client asks to announce its
 * online status on a topic (`presence`) to which it may not publish.
 */
function permitted(
  { gate }: HttpContext,
  identity: Identity,
  { filters, format, presence, waitsForAccess }: StreamPlan,
): FilterSet {
  const readable = readableFilters(gate, identity, filters, {
    withPublisher: format.withPublisher,
    waitsForAccess,
  });
  if (presence !== null) assertMet(gate, identity, "write", presence.topic);
  return readable;
}

/**
 * Returns whether a client that reconnects to an `?until=end` stream has already received the message flagged
 * as final. A suffix on the client's last event id may give the answer. Otherwise the message with that id is
 * read, and its flag is checked.
 */
async function hasEnded(context: HttpContext, plan: StreamPlan, readable: FilterSet): Promise<boolean> {
  const { broker } = context;
  const { end, start, lostId } = plan;
  if (end !== "unknown" || typeof start !== "number" || lostId !== undefined) return end === "reached";
  const message =
    (await broker.messages.matchAt(readable, start)) ??
    // Retention may have deleted the client's last received message from the topic's history. It can still
    // exist as the topic's MQTT retained message, which retention does not delete, so look there too.
    (broker.messages.trimmedThrough(readable, start - 1) === 0
      ? undefined
      : broker.messages.retained(readable).find(({ position }) => position === start));
  return (
    message !== undefined && !isHidden(context, plan, message.timestampMs) && marksOf(message.properties).end
  );
}

/**
 * Returns the value of an event stream's `Jangada-Position` header: the event id from which the client resumes
 * if it is disconnected before its first event.
 *
 * If the server computed the stream's start, as for `?last=10`, that start is sent. Otherwise the newest
 * message's id is sent.
 */
function resumePosition({ broker }: HttpContext, { start, isStartFound, end }: StreamPlan): string {
  const id = broker.eventId(isStartFound && typeof start === "number" ? start : broker.head);
  return end === null ? id : withEndToCome(id);
}

/** Converts the times and counts in a request to the positions at which the stream and its filters start. */
async function withStarts(
  context: RouteContext,
  { raw: response }: FastifyReply,
  plan: StreamPlan,
  readable: FilterSet,
  entries: readonly StreamFilter[] = [],
): Promise<StreamPlan> {
  const { history, start } = plan;
  const found = history && (await findReplayStart(context, response, readable, history));
  if (entries.every(({ from, since, retained }) => (from ?? since ?? retained) === undefined))
    return found === null ? plan : startingAfter(plan, found);
  const starts = await findFilterStarts(context, {
    entries,
    cursor: typeof start === "number" ? start : undefined,
    otherwise: found ?? (start === "earliest" ? 0 : context.broker.head),
    response,
    warn: context.warnings.to(response),
  });
  return { ...startingAfter(plan, starts.first), starts, lostId: plan.lostId ?? starts.lostId };
}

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
  single: boolean,
): Promise<FastifyReply> {
  const { gate, guard, streamFormats } = context;
  assertReadable(context);
  const entries = request.method === "POST" ? postedFilters(request, context) : undefined;
  const posted = entries?.map(({ topic }) => topic);
  const subject = subjectOf(request.raw.url ?? "", single, posted);
  // `?presence=` publishes a message that says the client is online, and any web page can make a browser send
  // this GET. So reject it from untrusted origins, unless the URL has a signed ticket.
  if (
    subject.presence !== null &&
    !isTicketAddress(request.raw) &&
    context.cors.isForeignPage(request.headers)
  )
    throw new JangadaError("forbidden", NO_FOREIGN_PRESENCE);
  const admit: Admit = (authorize) => guard.admit(request.raw, authorize);
  const warn = context.warnings.to(reply.raw);
  const plan = await caughtUp(context, () =>
    streamPlanOf(context, streamFormats, request.raw, subject, warn),
  );
  const needsLookup =
    plan.end !== null ||
    plan.history !== null ||
    plan.hiddenBeforeMs !== 0 ||
    entries !== undefined ||
    !context.autoCreate;
  if (request.method === "GET" && plan.presence === null && !needsLookup) {
    // Nothing has to be awaited before the stream opens, so the client is authorized only once.
    await admit((identity) => {
      permitted(context, identity, plan);
      assertMemory(context, identity);
      return withStreamQuota(gate, identity, plan.filters, () => openStream(reply, context, identity, plan));
    });
    return hijacked(reply, context);
  }
  // Authorize first, so that an unauthorized client cannot learn whether a topic exists.
  const { readable, identity } = await admit((identity) => ({
    identity,
    readable: permitted(context, identity, plan),
  }));
  // Respond to a finished stream with 204, the only status after which a browser neither reconnects nor logs
  // an error (WHATWG HTML, 9.2.3). Set `no-store`, because a 204 is cacheable.
  if (plan.end !== null && (await hasEnded(context, plan, readable)))
    return reply.code(204).header("Cache-Control", "no-store").send();
  if (request.method === "HEAD")
    return reply.headers({ ...positionHeader(context), ...streamHeaders(plan.format, identity) }).send();
  await assertTopicsExist(context, readable);
  assertMemory(context, identity);
  const asked = await withStarts(context, reply, plan, readable, entries);
  await begin(reply, context, await pastHidden(context, asked, readable), admit);
  return hijacked(reply, context);
}

function assertMemory({ broker }: HttpContext, { user }: Identity): void {
  const lack = broker.memory.lackFor(user);
  if (lack !== null) throw new JangadaError("memory_full", lack);
}

/** Takes the response of an open stream away from Fastify, and releases the memory of the request's body. */
function hijacked(reply: FastifyReply, { bodies }: HttpContext): FastifyReply {
  bodies.release(reply.request.raw);
  return reply.hijack();
}

/** Sends the response headers and starts the stream. Returns false if the client has disconnected. */
function openStream(
  { raw: response, request: { raw: request } }: FastifyReply,
  context: RouteContext,
  identity: Identity,
  plan: StreamPlan,
  presence: StreamPresence | null = null,
): boolean {
  const headers = streamHeaders(plan.format, identity);
  headers[POSITION_HEADER] = resumePosition(context, plan);
  Object.assign(headers, withApplied(request.url, context.cors.headersOf(request)));
  return context.streams.open(request, response, plan, identity, headers, presence);
}

/**
 * Counts the message that announces a stream's client as online (`?presence=`) against the user's publish
 * rate limit. Nothing is counted if the client is already shown as online, as with a second tab or a
 * reconnect. Above the rate it goes to the overdraft, because a limit on publishes must not refuse a
 * subscription. Throws `rate_limited` only if a flood of presences has used that up.
 */
function chargeArrival(
  { broker }: HttpContext,
  account: UserAccount,
  { topic, info }: PresenceRequest,
): void {
  if (!hasRates(account.limits) || broker.messages.retained(topic).length > 0) return;
  const bytes = Buffer.byteLength(info ?? "");
  if (account.waitMs === 0) account.publish(1, bytes);
  else if (account.overdraw(topic, [bytes]) === 0) {
    const detail = "presences of this user keep arriving faster than its rate of publishes allows";
    throw new JangadaError("rate_limited", detail, { retryAfterSeconds: Math.ceil(account.waitMs / 1_000) });
  }
}

/**
 * Opens an event stream. With `?presence=`, it first announces on that topic that the client is online.
 * Nothing is sent until the stream is open, so a failure can still produce an error response.
 */
async function begin(
  reply: FastifyReply,
  context: RouteContext,
  asked: StreamPlan,
  admit: Admit,
): Promise<void> {
  const { broker, gate, presences } = context;
  let releaseQuota: (() => void) | null = null;
  const giveBack = (): void => {
    releaseQuota?.();
    releaseQuota = null;
  };
  const openAs = (identity: Identity, plan: StreamPlan, presence: StreamPresence | null): boolean => {
    giveBack();
    presence?.assertHeld();
    return openStream(reply, context, identity, plan, presence);
  };
  const admitWithinQuota = <Result>(
    work: (identity: Identity) => Result,
  ): Promise<Result | Promise<Result>> =>
    admit((identity) => withStreamQuota(gate, identity, asked.filters, () => work(identity)));
  const wanted = asked.presence;
  if (wanted === null) return void (await admitWithinQuota((identity) => openAs(identity, asked, null)));
  // Fix the event stream's start position before announcing that its client is online. Other clients may
  // react to the announcement by publishing, even before the stream is open. Starting from here ensures that
  // those messages are delivered.
  const plan = asked.start === "live" ? startingAfter(asked, broker.head) : asked;
  const presence = await admitWithinQuota((identity) => {
    // Reserve the user's connection and subscription quota before announcing that the client is online. A
    // client that is rejected for exceeding the quota thus never appears online.
    const filters = permitted(context, identity, plan);
    const account = checkStreamQuota(gate, identity, filters);
    chargeArrival(context, account, wanted);
    releaseQuota = reserveStreamQuota(account, filters);
    return new StreamPresence(presences, wanted, identity);
  });
  let isOpen = false;
  try {
    await presence.accepted();
    isOpen = await admit((identity) => openAs(identity, plan, presence));
  } finally {
    giveBack();
    if (!isOpen) presence.release();
  }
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
  headers: { "Last-Event-ID": z.string().optional().describe("Starts after this event id.") },
  responses: [
    {
      status: 200,
      description:
        "A stream of events that lasts until either side closes the connection. `event: gap` reports removed history, `event: deleted` a deleted topic, and `event: end` that the final message was sent. `event: binary` carries a base64 payload. `event: position` has no data, and gives an `EventSource` its resume position. Line endings in a raw payload arrive as LF; the JSON envelope preserves every byte.",
      body: { [EVENT_STREAM_TYPE]: z.string(), [NDJSON_TYPE]: z.string() },
      headers: {
        [APPLIED_HEADER]: z
          .string()
          .optional()
          .describe(
            "Lists which of the parameters `last`, `since`, `presence`, `until`, `latest` and `publisher` were applied. Older nodes ignore those parameters and do not send this header.",
          ),
        [POSITION_HEADER]: z
          .string()
          .describe(
            "The event id of the newest message that this node has applied. If the request has `last`, `since` or `presence` but no event id, this is the stream's start position instead.",
          ),
      },
    },
    { status: 204, description: "With `until=end`, the client has already received the final message." },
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
    "upgrade_pending",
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
    async assertPermissions(request, { guard, gate }) {
      // A client that may read nothing yet can wait for access, but must not make the node read a large body.
      const { "content-length": length, "content-encoding": encoding } = request.headers;
      const isSmall = encoding === undefined && Number(length) <= limits.managementBodyBytesMax;
      const waitsForAccess = isSmall && new Query(request.url ?? "").flag("waitForAccess");
      await guard.admit(request, (identity) => assertMayReadAny(gate, identity, { waitsForAccess }));
    },
    serve: (request, reply, context) => open(request, reply, context, false),
  },
];
