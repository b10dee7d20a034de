/**
 * Declares the publish routes. The declarations are used to generate /openapi.json and to detect unknown
 * parameters.
 */

import * as z from "zod";
import { traceHeaderSchemas } from "../../trace.ts";
import { eventId, offset, timestamp } from "../message/envelope.ts";
import { PropertyHeader, propertyHeaderSchemas, responsePropertySchemas } from "../message/properties.ts";
import { problemSchema } from "../problem.ts";
import { delayedResponse } from "../request/delay.ts";
import { keyHeader, replayedHeader } from "../request/idempotency-key.ts";
import { flag } from "../request/query.ts";
import { topicParams } from "../request/topic-path.ts";
import { anyBytes, binary, countSchema, type Operation, positive, WRITE_ERRORS } from "../routes/route.ts";
import { conditionHeaders } from "./conditions.ts";
import { publishQuery } from "./publish-target.ts";
import { requestQuery } from "./request-target.ts";

const published = z.object({ topic: z.string(), id: eventId, offset, timestamp }).meta({ id: "Published" });
const publishedBatch = z
  .object({
    topic: z.string(),
    count: positive,
    firstId: eventId,
    lastId: eventId,
    firstOffset: offset,
    lastOffset: offset,
  })
  .meta({ id: "PublishedBatch" });
const publishedRecords = z
  .object({
    topic: z.string(),
    ids: z.array(eventId),
    firstOffset: offset,
    timestamp: countSchema,
    rateLimit: z
      .object({ publishesPerSecond: countSchema, bytesPerSecond: countSchema })
      .optional()
      .describe("The user's rate limits, if there are any, for sizing the next batch. Zero means unlimited."),
  })
  .meta({ id: "PublishedRecords" });
const publishedSeparately = z
  .object({
    results: z
      .array(z.xor([published, problemSchema]))
      .describe(
        "The result of each line. If there are fewer results than lines, send the other lines again.",
      ),
    rateLimit: publishedRecords.shape.rateLimit,
  })
  .meta({ id: "PublishedSeparately" });
const QUEUED = {
  status: 202,
  description: "The publish was queued with `ack=none`, and may not be committed yet.",
};

/**
 * The schema of a message payload that may be any JSON value. `allOf: [{}]` restricts nothing. It only makes
 * openapi-python-client generate a class for this type, without which the generated code cannot tell a JSON
 * body from a binary one.
 */
const jsonPayload = z.unknown().meta({ id: "JsonPayload", description: "The message payload.", allOf: [{}] });

const payloadBody = {
  // List plain text first, so that the API page at /docs shows a text field.
  "text/plain": z.string().describe("The message payload."),
  "application/json": jsonPayload,
  ...anyBytes("The message payload, stored byte for byte with its content type."),
};

export const PUBLISH: Operation = {
  operationId: "publish",
  method: "POST",
  path: "/topics/:topic/messages",
  tag: "messages",
  summary: "Publishes the body as one message, or its NDJSON lines as an atomic batch",
  requires: "write",
  isLenient: true,
  params: topicParams,
  query: {
    ...publishQuery,
    strings: z
      .string()
      .optional()
      .describe(
        "Marks lines of a batch as strings, although they look like numbers. It has a hexadecimal digit for four lines, the first in bit 0.",
      ),
  },
  headers: { ...keyHeader, ...traceHeaderSchemas, ...conditionHeaders, ...propertyHeaderSchemas },
  body: {
    ...payloadBody,
    "application/x-ndjson": z
      .string()
      .describe(
        "Up to 10,000 payloads, one per line. They need not be JSON, and are stored without a content type. Blank lines are skipped.",
      ),
  },
  responses: [
    {
      status: 201,
      description: "The publish was committed.",
      body: z.xor([published, publishedBatch, delayedResponse]),
      headers: replayedHeader,
    },
    QUEUED,
  ],
  errors: [
    "invalid_topic",
    "topic_not_found",
    "idempotency_conflict",
    "precondition_failed",
    "batch_too_large",
    "invalid_payload",
    "too_many_topics",
    "retained_full",
    "retention_full",
    "delayed_full",
    ...WRITE_ERRORS,
  ],
};

export const PUBLISH_RECORDS: Operation = {
  ...PUBLISH,
  operationId: "publishRecords",
  path: "/topics/:topic/records",
  summary: "Publishes an atomic batch of JSON records, each with its own content type and properties",
  query: {
    ...publishQuery,
    separate: flag.describe(
      "Publishes up to 1,000 lines in order but not atomically, each with its own result. A line then has its record in `message`, and may have `idempotencyKey`, `retain`, `expires` and `qos`.",
    ),
  },
  headers: { ...keyHeader, ...traceHeaderSchemas, ...conditionHeaders },
  body: {
    "application/x-ndjson": z
      .string()
      .describe(
        "Up to 10,000 JSON records, one per line, in the format that history reads return. The fields `id`, `topic`, `offset`, `timestamp`, `retain` and `expiresAt` are ignored.",
      ),
    "application/octet-stream": binary.describe("JSON records, one per line, as for `application/x-ndjson`."),
  },
  responses: [
    {
      status: 201,
      description: "The publish was committed.",
      body: z.xor([publishedRecords, publishedSeparately, delayedResponse]),
    },
    QUEUED,
  ],
};

const { [PropertyHeader.ResponseTopic]: _setByNode, ...requestProperties } = propertyHeaderSchemas;

export const REQUEST: Operation = {
  ...PUBLISH,
  operationId: "request",
  path: "/topics/:topic/requests",
  summary: "Publishes the body with an MQTT Response Topic, and returns the reply (request-reply)",
  query: requestQuery,
  headers: { ...keyHeader, ...traceHeaderSchemas, ...requestProperties },
  body: payloadBody,
  responses: [
    {
      status: 200,
      description:
        "The reply message. Up to 4 KiB of its properties are sent as headers. If it has the user property `jangada-error`, that is always included.",
      body: anyBytes("The reply's payload, with its content type."),
      headers: {
        ...replayedHeader,
        ...responsePropertySchemas,
        "Jangada-Topic": z
          .string()
          .optional()
          .describe("The percent-encoded topic on which the reply arrived, if the request used `reply`."),
      },
    },
  ],
  errors: [
    "no_reply",
    "client_not_connected",
    "invalid_topic",
    "topic_not_found",
    "idempotency_conflict",
    "quota_exceeded",
    "invalid_payload",
    "too_many_topics",
    "retention_full",
    ...WRITE_ERRORS,
  ],
};

export const PUBLISHING: readonly Operation[] = [PUBLISH, PUBLISH_RECORDS, REQUEST];
