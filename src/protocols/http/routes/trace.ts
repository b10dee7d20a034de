/** The route that says what became of a message at each session, shared subscription and consumer. */

import { isUtf8 } from "node:buffer";
import * as z from "zod";
import type { Identity } from "../../../base/access/model.ts";
import type { Permissions } from "../../../base/access/permissions.ts";
import { denialReason } from "../../../base/access/refusal-cause.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { clientTopicOf, isWildcard } from "../../../base/topic-names/topic-name.ts";
import { consumerReaders } from "../../../services/consumers/consumer-trace.ts";
import { messageAt, newestMessage } from "../../../services/find-message.ts";
import {
  type Delivery,
  type DeliveryPage,
  deliveriesTo,
  deliveryTo,
  MQTT_READERS,
  pageOfDeliveries,
  sourceFor,
  type TraceCursor,
} from "../../../services/trace/trace.ts";
import {
  TRACE_REASONS,
  TRACE_STATES,
  type TraceSource,
  unknown,
  wordingOf,
} from "../../../services/trace/verdict.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import { publisherFields } from "../../publisher-json.ts";
import { mayName } from "../access/readable-topics.ts";
import { accessError, assertMet } from "../access/requirement.ts";
import { awaitConsistency, consistency, isLost } from "../consistency.ts";
import { identityOf, requestPermissionsOf } from "../context.ts";
import { asBuffer, eventId, publisherSchema, timestamp } from "../message/envelope.ts";
import { cursorOfKey, keyOfCursor, nextCursor, pageQuery, type ValuesOf } from "../request/query.ts";
import { assertStored } from "../request/topic-path.ts";
import { type Call, countSchema, type Json, type Route, type RouteContext, route } from "./route.ts";
import { topicNamed } from "./topics.ts";

const READERS = [consumerReaders, ...MQTT_READERS];
const MONITORING = "$SYS/#";
const PREVIEW_LENGTH = 80;
/** A cursor holds the message's position, so that a newer message does not take over between two pages. */
const CURSOR = /^\d{1,15} \d \d{1,15}$/;

const traceQuery = {
  id: z
    .string()
    .min(1)
    .optional()
    .describe("The message's event id. Defaults to the topic's newest message."),
  topic: z.string().min(1).optional().describe("The message's topic. It is required if `id` is omitted."),
  client: z
    .string()
    .min(1)
    .optional()
    .describe(
      "Traces the message only to this MQTT client id. It is required without permission to read `$SYS/#`, and the result then has only the delivery to that client's own session.",
    ),
  state: z.enum(TRACE_STATES).optional().describe("Returns only the deliveries in this state."),
  ...pageQuery,
  consistency,
};

const messageSchema = z
  .object({
    id: eventId,
    topic: z.string(),
    timestamp,
    qos: z.int().min(0).max(2),
    retain: z.boolean(),
    bytes: countSchema.describe("The size of the payload."),
    preview: z
      .string()
      .optional()
      .describe("The start of the payload. Omitted if it is not valid UTF-8, or if the message has expired."),
    expiresAt: timestamp.optional(),
    expired: z.boolean(),
    publisher: publisherSchema.describe(
      "Who published the message, or null if that was not recorded. Omitted without the `publisher` permission.",
    ),
  })
  .meta({ id: "TracedMessage" });

const deliverySchema = z
  .object({
    kind: z.enum(["session", "shared", "consumer"]),
    client: z
      .string()
      .optional()
      .describe("The client id. For a shared subscription, it is the subscriber that holds the message now."),
    share: z.string().optional().describe("The share name of a shared subscription."),
    filter: z.string().optional().describe("Its topic filter, if the caller may read all that it matches."),
    consumer: z.string().optional().describe("The name of a consumer, webhook or bridge."),
    state: z
      .enum(TRACE_STATES)
      .describe(
        "`unknown` means that the cluster's state proves none of the others. An acknowledgement is recorded within a second, and the state is `pending` until then.",
      ),
    reason: z.enum(TRACE_REASONS),
    explanation: z.string(),
    remedy: z.string().nullable(),
    time: timestamp.optional().describe("When the message was dropped, or the client's session ended."),
  })
  .meta({ id: "TracedDelivery" });

const cleanSessionsSchema = z
  .object({
    clients: z.array(deliverySchema).describe("The first `limit` of them, by client id."),
    more: z.boolean().describe("Whether there are more. Name a client with `client` to trace it."),
    unanswered: z
      .array(z.string())
      .describe("The nodes and edges that did not respond, and whose clean sessions are missing."),
  })
  .describe(
    "The connected MQTT clients without a persistent session that are subscribed to the topic now. Their acknowledgements are not recorded. Present on the first page of a trace without `client`.",
  );

const traceSchema = z
  .object({
    message: messageSchema,
    previous: eventId
      .nullable()
      .describe("The id of the topic's previous message, or null if none is stored."),
    deliveries: z.array(deliverySchema),
    cleanSessions: cleanSessionsSchema.optional(),
    next: nextCursor,
  })
  .meta({ id: "Trace" });

type TraceQuery = ValuesOf<typeof traceQuery>;

/** Whether the caller may see all receivers, or only the client that it names. */
type Scope = "all" | "client";

function parseCursor(text: string | undefined): (TraceCursor & { readonly position: number }) | null {
  const key = keyOfCursor(text, (it) => CURSOR.test(it));
  if (key === null) return null;
  const [position = 0, list = 0, after = 0] = key.split(" ").map(Number);
  return { position, list, after };
}

/** Returns the message that a request names. `paged` is the position in its cursor, if it has one. */
async function findMessage(
  { broker }: RouteContext,
  { id, topic }: TraceQuery,
  paged?: number,
): Promise<StoredMessage> {
  const position = id === undefined ? paged : broker.positionOf(id);
  if (id !== undefined && isLost(id, position ?? 0))
    throw new JangadaError("message_not_found", "that message was lost when the cluster was restored");
  const message =
    position === undefined
      ? await newestMessage(broker, topicNamed(broker, topic ?? "").name, broker.head)
      : await messageAt(broker, Math.min(position, broker.head), topic);
  if (message !== undefined) return message;
  if (position !== undefined) throw new JangadaError("message_not_found");
  throw new JangadaError(
    "message_not_found",
    "the topic has no stored message: none was published, or retention removed them",
  );
}

function messageJson(
  { broker }: RouteContext,
  permissions: Permissions,
  message: StoredMessage,
): Json<typeof messageSchema> {
  const { position, topic, qos, retain, expiresAtMs } = message;
  const { calendar } = broker.state;
  const payload = asBuffer(message.payload);
  const expired = expiresAtMs !== 0 && expiresAtMs <= broker.nowMs();
  return {
    id: broker.eventId(position),
    topic: topic.name,
    timestamp: calendar.dateOf(message.timestampMs),
    qos,
    retain,
    bytes: payload.length,
    ...(!expired && isUtf8(payload) && { preview: previewOf(payload) }),
    ...(expiresAtMs !== 0 && { expiresAt: calendar.dateOf(expiresAtMs) }),
    expired,
    ...(permissions.maySeePublisher(topic.name) && {
      publisher: publisherFields(message.publisher),
    }),
  };
}

function previewOf(payload: Buffer): string {
  // A character has at most four bytes, so one that is cut in two lies beyond the preview.
  return [...payload.toString("utf8", 0, 4 * PREVIEW_LENGTH)].slice(0, PREVIEW_LENGTH).join("");
}

function deliveryJson(
  { broker }: RouteContext,
  permissions: Permissions,
  delivery: Delivery,
): Json<typeof deliverySchema> {
  const { verdict, filter, ...reader } = { filter: undefined, ...delivery };
  return {
    ...reader,
    ...(filter !== undefined && mayName(permissions, filter) && { filter }),
    state: verdict.state,
    reason: verdict.reason,
    ...wordingOf(verdict),
    ...(verdict.atMs !== undefined && { time: broker.state.calendar.dateOf(verdict.atMs) }),
  };
}

async function deliveriesToClient(
  context: RouteContext,
  source: TraceSource,
  message: StoredMessage,
  client: string,
  scope: Scope,
): Promise<Delivery[]> {
  // The row of a shared subscription tells what other clients did.
  const deliveries =
    scope === "all"
      ? await deliveriesTo(source, message, client)
      : [await deliveryTo(source, message, client)];
  const isStream =
    context.streams.has(client) || context.monitoring.nodeClients.ownerOfStream(client) !== undefined;
  const isOnlyStream = isStream && deliveries[0]?.verdict.reason === "no_session";
  return isOnlyStream ? [{ kind: "session", client, verdict: unknown("event_stream") }] : deliveries;
}

/** Returns the clean sessions that are subscribed to the message's topic now, each with its delivery. */
async function cleanSessionsOf(
  { monitoring }: RouteContext,
  source: TraceSource,
  message: StoredMessage,
  { state, limit }: TraceQuery,
): Promise<{ clients: Delivery[]; more: boolean; unanswered: string[] }> {
  const { ids, more, unanswered } = await monitoring.clientFinder.cleanSessions(message.topic.name, limit);
  const clients: Delivery[] = [];
  for (const id of ids) {
    const delivery = await deliveryTo(source, message, id);
    if (state === undefined || delivery.verdict.state === state) clients.push(delivery);
  }
  return { clients, more, unanswered };
}

/** Returns whose deliveries the caller may see. Throws a 401 or 403 error if it may see none. */
function scopeOf(identity: Identity, permissions: Permissions, client: string | undefined): Scope {
  if (permissions.mayRead(MONITORING)) return "all";
  if (client === undefined) {
    const cause =
      denialReason(permissions, "read", MONITORING) ?? `that needs permission to read ${MONITORING}`;
    throw accessError(
      identity,
      "trace a message to all its receivers",
      `${cause}; or name a client whose topic $clients/ID it may read`,
    );
  }
  const topic = clientTopicOf(client);
  if (permissions.mayRead(topic)) return "client";
  const cause =
    denialReason(permissions, "read", topic) ??
    `that needs permission to read ${JSON.stringify(topic)} or ${MONITORING}`;
  throw accessError(identity, "trace a message to that client", cause);
}

async function trace(
  { query, request }: Call<Record<never, never>, typeof traceQuery>,
  context: RouteContext,
): Promise<Json<typeof traceSchema>> {
  const { broker, clock, gate } = context;
  const { id, topic, client, state, limit } = query;
  const identity = await identityOf(context, request);
  const permissions = await requestPermissionsOf(context, request);
  const scope = scopeOf(identity, permissions(), client);
  if (id === undefined && topic === undefined)
    throw invalid("name a message with ?id=, or its topic with ?topic=");
  if (topic !== undefined) {
    if (isWildcard(topic))
      throw invalid("a trace follows one topic, so it cannot have the wildcards + and #");
    assertStored(topic);
    assertMet(gate, identity, "read", topic);
  }
  const cursor = parseCursor(query.cursor);
  await awaitConsistency(context, query);
  const message = await findMessage(context, query, cursor?.position);
  // The error does not name the topic, which the caller may not know.
  const assertReadable = (): void => {
    const { name } = message.topic;
    // The permissions may have changed while the request waited.
    if (scope === "all") assertMet(gate, identity, "monitor");
    else scopeOf(identity, permissions(), client);
    if (!permissions().mayRead(name))
      throw accessError(identity, "read that message's topic", denialReason(permissions(), "read", name));
  };
  assertReadable();
  const readBarrier = query.consistency === "local" ? null : () => context.cluster.readBarrier();
  const source = await sourceFor(broker, message, readBarrier);
  const { deliveries, next } =
    client === undefined
      ? await pageOfDeliveries(source, clock.scheduler, message, {
          lists: READERS,
          cursor: cursor ?? { list: 0, after: 0 },
          limit,
          state,
          owner: identity,
        })
      : pageOfClient(
          await deliveriesToClient(context, source, message, client, scope),
          query,
          cursor?.after ?? 0,
        );
  const clean =
    client === undefined && cursor === null
      ? await cleanSessionsOf(context, source, message, query)
      : undefined;
  const previous = await newestMessage(broker, message.topic.name, message.position - 1);
  assertReadable();
  const jsonOf = (delivery: Delivery): Json<typeof deliverySchema> =>
    deliveryJson(context, permissions(), delivery);
  return {
    message: messageJson(context, permissions(), message),
    previous: previous === undefined ? null : broker.eventId(previous.position),
    deliveries: deliveries.map(jsonOf),
    ...(clean !== undefined && { cleanSessions: { ...clean, clients: clean.clients.map(jsonOf) } }),
    next: next && cursorOfKey(`${message.position} ${next.list} ${next.after}`),
  };
}

/** Pages through the deliveries to one client, who may be a member of many shared subscriptions. */
function pageOfClient(all: readonly Delivery[], { state, limit }: TraceQuery, after: number): DeliveryPage {
  const wanted = all.filter(({ verdict }) => state === undefined || verdict.state === state);
  const end = after + limit;
  return { deliveries: wanted.slice(after, end), next: end < wanted.length ? { list: 0, after: end } : null };
}

export const traceRoutes: readonly Route[] = [
  route({
    operationId: "trace",
    method: "GET",
    path: "/trace",
    tag: "operations",
    summary: "Shows what became of a message at each session, shared subscription and consumer",
    requires: "tracer",
    query: traceQuery,
    response: { status: 200, description: "The message, and a page of its deliveries.", body: traceSchema },
    errors: ["invalid_topic", "invalid_cursor", "topic_not_found", "message_not_found", "no_leader"],
    handle: trace,
  }),
];
