/** The routes that add, list, read and remove imported readings. See docs/devices/importing.md. */
import * as z from "zod";
import { systemScheduler } from "../../../../common/scheduler.ts";
import { DAY_MS } from "../../../../common/units.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { EARLIEST_MS } from "../../../base/readings/device-time.ts";
import { importedTopicOf } from "../../../base/topic-names/imported-topic.ts";
import { filterMatches, isStoredName, isTopicFilter } from "../../../base/topic-names/topic-name.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import { ownTimeOf } from "../../../store/series/readings.ts";
import { identityOf, requestPermissionsOf, submitAsAdmin } from "../context.ts";
import { asBuffer, timestamp } from "../message/envelope.ts";
import { assertRate, chargeRate, withinRate } from "../publish/publish-guard.ts";
import { entryLimit } from "../request/json-body.ts";
import { flag, keyOfCursor, nextCursor, pageOf, pageQuery } from "../request/query.ts";
import { assertWritable, storedNameOf, topicParams } from "../request/topic-path.ts";
import { ResponseText } from "../response-text.ts";
import { JSON_TYPE } from "../routes/history-page.ts";
import {
  countSchema,
  JSON_RESPONSE_TYPE,
  type Json,
  NO_CONTENT,
  positive,
  type Route,
  route,
  WRITE_ERRORS,
} from "../routes/route.ts";
import { topicNamed } from "../routes/topics.ts";
import { addReadings, assertMayImport } from "./add-readings.ts";
import { sampleOf } from "./sample.ts";

const PATH = "/topics/:topic/imported";
const BODY_BYTES_MAX = 2 * 2 ** 20;
const BODY_ENTRIES = entryLimit(50_000, "so send fewer readings in each request");
const TIME_RULE = "a time is whole milliseconds since 1970, from March 1973 until a day from now";

const readingSchema = z
  .strictObject({
    time: z.int(TIME_RULE).min(EARLIEST_MS, TIME_RULE).describe("Milliseconds since 1970."),
    value: z
      .unknown()
      .refine((value) => value !== undefined, "a reading needs a value")
      .describe("The JSON payload as the device would send it: an object of fields, or a single value."),
  })
  .meta({ id: "ImportedReading" });

const resultSchema = z
  .object({
    readings: countSchema.describe("The number of readings of which at least one value was stored."),
    added: countSchema.describe("The number of values stored. A value is one field of one reading."),
    duplicates: countSchema.describe("The number of values skipped because they were already imported."),
    conflicts: countSchema.describe(
      "The number of values skipped because another value was imported for the same time and field.",
    ),
    overlapping: countSchema.describe(
      "The number of values skipped because live readings of the field cover their time.",
    ),
    firstConflict: z.object({ time: timestamp, field: z.string() }).optional(),
    firstInterleaved: z
      .object({ time: timestamp, field: z.string() })
      .optional()
      .describe(
        "A previously imported value whose time lies between those of the request. Sums may count that period twice.",
      ),
    liveRetentionMs: positive
      .optional()
      .describe("How long the topic keeps its live messages. Absent if they have no age limit."),
  })
  .meta({ id: "ImportResult" });

const importedTopicSchema = z
  .object({
    topic: z.string(),
    readings: countSchema,
    bytes: countSchema.describe("The uncompressed size of the readings in bytes."),
  })
  .meta({ id: "ImportedTopic" });

/** Serializes a page of imported readings. Their payloads are always JSON, so they need no parsing. */
function pageText(messages: readonly StoredMessage[], next: string | null): string | Buffer {
  const text = new ResponseText().add('{"readings":[');
  for (const [at, message] of messages.entries())
    text.add(
      `${at === 0 ? "" : ","}{"time":${ownTimeOf(message, null)},"value":${asBuffer(message.payload)}}`,
    );
  return text.add(`],"next":${JSON.stringify(next)}}`).whole();
}

export const importRoutes: readonly Route[] = [
  route({
    operationId: "importReadings",
    takesTurns: true,
    method: "POST",
    path: PATH,
    // Requests run one at a time, so that they do not fail each other's conditional append.
    atOnce: 1,
    hasOwnBodyQueue: true,
    tag: "messages",
    summary:
      "Adds readings to a topic's time series without publishing them, and skips those that it already has; also needs read permission",
    requires: "write",
    async assertPermissions(request, context) {
      const topic = storedNameOf(request.url ?? "");
      await context.guard.admit(request, (identity) => assertMayImport(context, identity, topic));
    },
    // Wait for the user's rate limit before joining the queue, where the wait would delay other users.
    before: async (request, context) => withinRate(context, await identityOf(context, request), 0, 0),
    params: topicParams,
    query: {
      overlap: z
        .enum(["skip", "keep"])
        .default("skip")
        .describe("What to do with values in a period for which the topic has live readings of the field."),
    },
    bodyBytesMax: BODY_BYTES_MAX,
    bodyEntries: () => BODY_ENTRIES,
    body: z
      .strictObject({ readings: z.array(readingSchema).max(limits.batchMessagesMax) })
      .meta({ id: "ImportBatch" }),
    response: { status: 200, description: "What was stored and what was skipped.", body: resultSchema },
    errors: [
      "invalid_topic",
      "topic_not_found",
      "too_many_topics",
      "retention_full",
      "rate_limited",
      ...WRITE_ERRORS,
    ],
    async handle({ params: { topic }, query, body, request }, context) {
      assertWritable(topic);
      assertRate(context, await identityOf(context, request));
      const latestMs = context.broker.dateMs() + DAY_MS;
      const late = body.readings.findIndex(({ time }) => time > latestMs);
      if (late !== -1) throw invalid(`readings.${late}.time: ${TIME_RULE}`);
      const readings = body.readings.sort((a, b) => a.time - b.time);
      const keepsOverlap = query.overlap === "keep";
      const { bytes, ...imported } = await addReadings(context, { request, topic, readings, keepsOverlap });
      chargeRate(context, await identityOf(context, request), imported.readings, bytes);
      const { ageMs } = context.ofMember().retention.of(topic);
      return { ...imported, liveRetentionMs: Number.isFinite(ageMs) ? ageMs : undefined };
    },
  }),

  route({
    operationId: "importedReadings",
    method: "GET",
    path: PATH,
    tag: "messages",
    summary: "Reads a topic's imported readings, in the order in which they were stored",
    requires: "read",
    params: topicParams,
    query: {
      ...pageQuery,
      sample: flag.describe("Returns a few readings from all parts of the history instead of a page."),
    },
    response: {
      status: 200,
      description: "A page of readings.",
      body: {
        [JSON_TYPE]: z
          .object({ readings: z.array(readingSchema), next: nextCursor })
          .meta({ id: "ImportedReadingPage" }),
      },
    },
    errors: ["invalid_topic", "topic_not_found", "invalid_cursor", "no_leader"],
    async handle({ params, query: { cursor, limit, sample }, reply }, { broker, cluster }) {
      await cluster.readBarrier();
      const after = cursor ? broker.positionOf(cursor) : 0;
      const companion = broker.topics.get(importedTopicOf(topicNamed(broker, params.topic).name));
      reply.type(JSON_RESPONSE_TYPE);
      if (companion === undefined) return pageText([], null);
      if (sample) return pageText(await sampleOf(broker, companion), null);
      const { newestPosition } = companion;
      const { messages, next } = await broker.messages.history(companion, after, limit, newestPosition);
      return pageText(messages, next < newestPosition ? broker.eventId(next) : null);
    },
  }),

  route({
    operationId: "removeImported",
    method: "DELETE",
    path: PATH,
    tag: "messages",
    summary: "Removes all imported readings of a topic, and keeps its live messages",
    requires: "admin",
    params: topicParams,
    response: NO_CONTENT,
    errors: ["invalid_topic", "topic_not_found", ...WRITE_ERRORS],
    async handle({ params, request }, context) {
      const topic = importedTopicOf(params.topic);
      await context.cluster.readBarrier();
      if (context.broker.topics.get(topic) === undefined)
        throw new JangadaError("topic_not_found", "no topic of this name has imported readings");
      await submitAsAdmin(context, request, { kind: "delete-topic", topic });
    },
  }),

  route({
    operationId: "listImported",
    method: "GET",
    path: "/imported",
    tag: "topics",
    summary: "Lists the topics that have imported readings, by name",
    requires: "admission",
    query: {
      topic: z.string().default("#").describe("A topic or topic filter. Encode `#` as `%23`."),
      ...pageQuery,
    },
    response: {
      status: 200,
      description: "A page of topics.",
      body: z
        .object({ topics: z.array(importedTopicSchema), next: nextCursor })
        .meta({ id: "ImportedTopicPage" }),
    },
    errors: ["invalid_filter", "no_leader"],
    async handle({ query: { topic: filter, cursor, limit }, request }, context) {
      const { broker, cluster } = context;
      if (!isTopicFilter(filter)) throw new JangadaError("invalid_filter");
      const after = keyOfCursor(cursor, isStoredName) ?? "";
      await cluster.readBarrier();
      const permissions = await requestPermissionsOf(context, request);
      const found: Json<typeof importedTopicSchema>[] = [];
      for (const { name } of await broker.topics.candidatesFor(filter)) {
        if (found.length > limit) break;
        if (systemScheduler.isDue()) await systemScheduler.nextTurn();
        const companion = name > after ? broker.topics.get(importedTopicOf(name)) : undefined;
        if (companion !== undefined && filterMatches(filter, name) && permissions().mayRead(name))
          found.push({ topic: name, readings: companion.messages, bytes: companion.bytes });
      }
      const { rows, next } = pageOf(found, limit, ({ topic }) => topic);
      return { topics: rows, next };
    },
  }),
];
