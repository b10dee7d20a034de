/** Routes that read and patch the retained message of one topic. */

import type { IncomingMessage } from "node:http";
import type { FastifyReply, FastifyRequest } from "fastify";
import * as z from "zod";
import type { Identity } from "../../../base/access/model.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { NodeBroker } from "../../../replica/broker.ts";
import type { TransactionCommand } from "../../../state-machine/command.ts";
import type { Published } from "../../../state-machine/effects.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import { createMessage } from "../../../state-machine/message.ts";
import { JsonFault, readPatch } from "../../../state-machine/transactions/merge-patch.ts";
import { FilterSet } from "../../../topics/filter-set.ts";
import { PUBLISHER_HEADER, publisherJson } from "../../publisher-json.ts";
import { traceHeaderSchemas, withTrace } from "../../trace.ts";
import { versionIn } from "../../version-rules.ts";
import { admitToPublishers, publisherQuery } from "../access/publisher-permission.ts";
import { assertMet } from "../access/requirement.ts";
import { awaitConsistency, consistency, positionHeader, positionHeaderSchema } from "../consistency.ts";
import { identityOf } from "../context.ts";
import { loadedPayloadHeaders } from "../message/bare-payload.ts";
import { asBuffer, envelopeJson, envelopeSchema } from "../message/envelope.ts";
import { withMarks } from "../message/marks.ts";
import {
  propertiesOf,
  propertyHeaderSchemas,
  propertyHeaders,
  responsePropertySchemas,
} from "../message/properties.ts";
import { conditionalWrite, conditionHeaders, conditionsOf, errorOf } from "../publish/conditions.ts";
import { withinRate } from "../publish/publish-guard.ts";
import { type PublishTarget, publishQuery, publishTargetOf } from "../publish/publish-target.ts";
import {
  checkedKey,
  digestOf,
  keyHeader,
  replayedHeader,
  storedIdempotencyKey,
} from "../request/idempotency-key.ts";
import { exposing } from "../request/origins.ts";
import { topicNameOf, topicParams } from "../request/topic-path.ts";
import { JSON_TYPE } from "../routes/history-page.ts";
import { anyBytes, type Call, type Route, type RouteContext, route, WRITE_ERRORS } from "../routes/route.ts";
import { topicNamed } from "../routes/topics.ts";
import { commitTransaction } from "./commit.ts";

const PATH = "/topics/:topic/retained";
const PATCH_TYPE = "application/merge-patch+json";
const versionHeader = {
  ETag: z.string().describe("The version of the retained message: its event id, in quotes."),
};

function retainedOf(broker: NodeBroker, topic: string): StoredMessage | undefined {
  return broker.messages.retained(topic)[0];
}

/**
 * Returns whether `If-None-Match` shows that the client already has the message with event id `id`. An ETag
 * in an unknown format is ignored rather than rejected, because a cache may send one that this broker did not
 * issue.
 */
function isKnownTo({ headers }: IncomingMessage, id: string): boolean {
  const current = JSON.stringify(versionIn(id));
  const known = headers["if-none-match"]?.split(",") ?? [];
  return known.some((one) => one === "*" || JSON.stringify(versionIn(one)) === current);
}

/**
 * Throws unless the body is a valid JSON Merge Patch within the size limit. The state machine validates it
 * again; this check keeps invalid patches out of the Raft log.
 */
function assertPatch({ payloadBytesMax }: RouteContext, { headers }: IncomingMessage, body: Buffer): void {
  if (body.length > payloadBytesMax)
    throw new JangadaError(
      "payload_too_large",
      `a patch is at most ${payloadBytesMax} bytes (--max-payload-bytes)`,
    );
  try {
    // A JSON Merge Patch that is not an object replaces the whole document. Allow that only with the explicit
    // merge-patch content type. A client that mistakenly sends a JSON Patch array (RFC 6902) would otherwise
    // overwrite the document with that array.
    if (typeof readPatch(body) !== "string" || headers["content-type"]?.toLowerCase().startsWith(PATCH_TYPE))
      return;
  } catch (error) {
    throw error instanceof JsonFault ? invalid(`the patch ${error.message}`) : error;
  }
  throw new JangadaError(
    "unsupported_media_type",
    `a patch is an object with the fields to change, such as {"target":21}, and not a list of operations; only with the type ${PATCH_TYPE} does another value replace the whole message`,
  );
}

function patchCommand(
  { autoCreate, payloadBytesMax }: RouteContext,
  request: IncomingMessage,
  identity: Identity,
  { name: topic, qos, expiresSeconds, marks }: PublishTarget,
  payload: Buffer,
): TransactionCommand {
  const conditions = conditionsOf(request, topic);
  const given = propertiesOf(request);
  const properties = marks === null ? given : withMarks(given, marks);
  const key = checkedKey(request);
  const options = ["patch", qos, expiresSeconds, conditions, Buffer.from(properties).toString("base64")];
  return conditionalWrite(
    {
      kind: "publish",
      topic,
      messages: withTrace(request, [
        createMessage({ payload, contentType: "application/json", qos, retain: true, properties }),
      ]),
      autoCreate,
      idempotency:
        key === undefined
          ? null
          : { key: storedIdempotencyKey(identity, key), digest: digestOf(options, payload) },
      sessionNumber: 0,
      receipt: null,
    },
    conditions,
    expiresSeconds,
    payloadBytesMax,
  );
}

/**
 * Returns the response body for a PATCH of a retained message: the resulting message as JSON. If that message
 * can no longer be read, the payload is omitted. The request must not fail then, because the patch is already
 * committed.
 */
async function recordOf(
  broker: NodeBroker,
  { topic, firstPosition, firstOffset, timestampMs }: Published,
): Promise<string> {
  const id = broker.eventId(firstPosition);
  const present = retainedOf(broker, topic);
  const message =
    present?.position === firstPosition
      ? present
      : await broker.messages
          .matchAt(new FilterSet([{ filter: topic, qos: 0 }]), firstPosition)
          .catch(() => undefined);
  return message === undefined
    ? JSON.stringify({ id, topic, offset: firstOffset, timestamp: broker.state.calendar.dateOf(timestampMs) })
    : envelopeJson(message, id, broker.state.calendar);
}

async function patch(
  { raw, body }: FastifyRequest,
  reply: FastifyReply,
  context: RouteContext,
): Promise<unknown> {
  const { broker, gate, patchTurns } = context;
  const target = publishTargetOf(raw.url ?? "");
  if (target.delay !== null) throw invalid("a patch cannot be delayed");
  const payload = Buffer.isBuffer(body) ? body : Buffer.alloc(0);
  const identity = await identityOf(context, raw);
  // Charge the rate limit for the existing payload as well as the patch, because the whole result is stored
  // and delivered.
  const bytes = payload.length + (retainedOf(broker, target.name)?.payload.length ?? 0);
  await withinRate(context, identity, 1, bytes);
  const work = async (): Promise<string> => {
    assertPatch(context, raw, payload);
    const command = patchCommand(context, raw, identity, target, payload);
    const result = await patchTurns.run(command, broker.state.schemas.of(target.name) !== undefined, () => {
      assertMet(gate, identity, "write", target.name);
      assertMet(gate, identity, "read", target.name);
      return commitTransaction(context, reply, identity, command);
    });
    if (result.kind === "failed") throw errorOf(broker, result, target.name);
    reply.type(JSON_TYPE).header("ETag", `"${broker.eventId(result.firstPosition)}"`);
    return recordOf(broker, result);
  };
  return bytes > limits.managementBodyBytesMax
    ? context.largeBodies.ofOthers.run(identity.user, reply.raw, work)
    : work();
}

const READ = {
  method: "GET",
  tag: "messages",
  requires: "read",
  params: topicParams,
  query: { consistency, ...publisherQuery },
  headers: {
    "If-None-Match": z.string().optional().describe("The ETag of the version that the client already has."),
  },
  otherResponses: [
    { status: 304, description: "The client has the current version.", headers: versionHeader },
  ],
  errors: ["invalid_topic", "topic_not_found", "retained_not_found", "no_leader"],
} as const;
const READ_HEADERS = { ...versionHeader, ...positionHeaderSchema, ...responsePropertySchemas };

/**
 * Returns a topic's retained message, and sets the headers common to the JSON and raw responses. If the
 * client already has this version, sets status 304 and returns `undefined`.
 */
async function read(
  { params: { topic }, query, request, reply }: Call<typeof READ.params, typeof READ.query>,
  context: RouteContext,
): Promise<StoredMessage | undefined> {
  const { broker } = context;
  await awaitConsistency(context, query);
  if (query.publisher) await admitToPublishers(context, request, topic);
  topicNamed(broker, topic);
  reply.headers(positionHeader(context));
  const message = retainedOf(broker, topic);
  if (message === undefined) throw new JangadaError("retained_not_found");
  const id = broker.eventId(message.position);
  // Set `no-store`, because some proxies cache any response that has an ETag.
  reply.headers({ ETag: `"${id}"`, "Cache-Control": "no-store" });
  if (isKnownTo(request, id)) return void reply.code(304);
  reply.headers(propertyHeaders(message));
  return message;
}

export const retainedRoutes: readonly Route[] = [
  route({
    ...READ,
    operationId: "retained",
    path: PATH,
    summary: "Returns a topic's retained message",
    response: {
      status: 200,
      description: "The message. Up to 4 KiB of its properties are also sent as headers.",
      body: { [JSON_TYPE]: envelopeSchema },
      headers: READ_HEADERS,
    },
    async handle(call, context) {
      const { broker } = context;
      const message = await read(call, context);
      if (message === undefined) return;
      call.reply.type(JSON_TYPE);
      return envelopeJson(
        message,
        broker.eventId(message.position),
        broker.state.calendar,
        call.query.publisher,
      );
    },
  }),

  route({
    ...READ,
    operationId: "retainedPayload",
    path: `${PATH}/payload`,
    summary: "Returns the raw payload of a topic's retained message",
    response: {
      status: 200,
      description: "The payload. Up to 4 KiB of the message's properties are sent as headers.",
      body: anyBytes(
        "The payload, with the content type that it was published with. JavaScript is served as `text/plain`.",
      ),
      headers: {
        ...READ_HEADERS,
        [PUBLISHER_HEADER]: z.string().optional().describe("With `publisher=true`, the publisher as JSON."),
      },
    },
    async handle(call, context) {
      const message = await read(call, context);
      if (message === undefined) return;
      call.reply.headers(loadedPayloadHeaders(message.contentType));
      if (call.query.publisher)
        call.reply.headers({
          ...exposing(context.cors.headersOf(call.request), PUBLISHER_HEADER),
          [PUBLISHER_HEADER]: publisherJson(message.publisher),
        });
      return asBuffer(message.payload);
    },
  }),

  {
    operationId: "patchRetained",
    takesTurns: true,
    method: "PATCH",
    path: PATH,
    tag: "messages",
    summary:
      "Applies a JSON Merge Patch to the retained message and publishes the result; also requires permission to read the topic",
    requires: "write",
    isLenient: true,
    params: topicParams,
    query: {
      expires: publishQuery.expires.describe(
        "The time to live (TTL) of the patched message, in seconds. If omitted, the current expiry is kept.",
      ),
      qos: publishQuery.qos,
      event: publishQuery.event,
      end: publishQuery.end,
    },
    headers: { ...keyHeader, ...traceHeaderSchemas, ...conditionHeaders, ...propertyHeaderSchemas },
    body: {
      [PATCH_TYPE]: z
        .looseObject({})
        .describe("The fields to set; null removes one (RFC 7396).")
        .meta({ id: "MergePatch" }),
    },
    bodyBytesMax: limits.batchBytesMax,
    responses: [
      {
        status: 200,
        description:
          "The patched message was committed. The response to an idempotent retry has no payload if retention has since removed the message.",
        body: envelopeSchema,
        headers: { ...versionHeader, ...replayedHeader },
      },
    ],
    errors: [
      "invalid_topic",
      "topic_not_found",
      "precondition_failed",
      "retained_not_json",
      "invalid_payload",
      "idempotency_conflict",
      "unsupported_media_type",
      "too_many_topics",
      "retained_full",
      "retention_full",
      ...WRITE_ERRORS,
    ],
    assertPermissions: (request, { guard, gate }) =>
      guard.admit(request, (identity) => assertMet(gate, identity, "read", topicNameOf(request.url ?? ""))),
    serve: patch,
  },
];
