/** The /topics routes, which create, list, show and delete topics, and change their retention. */

import * as z from "zod";
import { JangadaError } from "../../../base/errors.ts";
import { NO_REMOVALS, removesAny } from "../../../base/texts/removals.ts";
import { importedTopicOf } from "../../../base/topic-names/imported-topic.ts";
import { isStoredName } from "../../../base/topic-names/topic-name.ts";
import type { NodeBroker, TopicView } from "../../../replica/broker.ts";
import { removedWithTopic } from "../../../services/retention/removals.ts";
import { readableTopics } from "../access/readable-topics.ts";
import { awaitConsistency, consistency } from "../consistency.ts";
import { type HttpContext, requestPermissionsOf, submitAsAdmin } from "../context.ts";
import { eventId, offset, timestamp } from "../message/envelope.ts";
import { keyOfCursor, nextCursor, pageOf, pageQuery } from "../request/query.ts";
import { assertWritable, publicPath, topicParams } from "../request/topic-path.ts";
import { rate, sortBy } from "./ranking.ts";
import { removalsSchema } from "./removals.ts";
import { inForceJson, inForceSchema } from "./retention-json.ts";
import {
  countSchema,
  JSON_RESPONSE_TYPE,
  type Json,
  NO_CONTENT,
  positive,
  type Route,
  type RouteResponse,
  route,
  WRITE_ERRORS,
} from "./route.ts";

const retentionSchema = z
  .strictObject({ ageMs: positive.optional(), bytes: positive.optional() })
  .meta({ id: "Retention" });

const topicSchema = z
  .object({
    name: z.string(),
    messages: countSchema.describe("The number of stored messages."),
    bytes: countSchema.describe("The size of the stored messages in bytes."),
    imported: positive
      .optional()
      .describe(
        "The number of imported readings, which `messages` does not include. Absent if there are none.",
      ),
    nextOffset: offset.describe(
      "The offset of the next message, which equals the number of messages published so far.",
    ),
    newestId: eventId
      .nullable()
      .describe("The event id of the newest message. Null if none has been published."),
    createdAt: timestamp,
    retention: retentionSchema,
    retentionInForce: inForceSchema,
    rates: z.object({ messagesIn: rate, bytesIn: rate }),
  })
  .meta({ id: "Topic" });

function topicJson({ broker, meters, ofMember }: HttpContext, topic: TopicView): Json<typeof topicSchema> {
  const { name, messages, bytes, nextOffset, newestPosition, createdAtMs, retention } = topic;
  const newestId = newestPosition === 0 ? null : broker.eventId(newestPosition);
  const rates = meters.topicRates(topic.id);
  const retentionInForce = inForceJson(ofMember().retention.of(name));
  return {
    name,
    messages,
    bytes,
    imported: broker.topics.get(importedTopicOf(name))?.messages || undefined,
    nextOffset,
    newestId,
    createdAt: broker.state.calendar.dateOf(createdAtMs),
    retention,
    retentionInForce,
    rates,
  };
}

/** Returns the topic with the given name. Throws `topic_not_found`. */
export function topicNamed(broker: NodeBroker, name: string): TopicView {
  const topic = broker.topics.get(name);
  if (topic === undefined) throw new JangadaError("topic_not_found");
  return topic;
}

export const topicRoutes: readonly Route[] = [
  route({
    operationId: "createTopic",
    method: "POST",
    path: "/topics",
    tag: "topics",
    summary: "Creates a topic",
    requires: "admin",
    isLenient: true,
    body: z
      // Accept any string as the topic name here. The handler validates it, so that a bad name fails with
      // `invalid_topic` rather than the generic `invalid_request`.
      .strictObject({ name: z.string().meta({ minLength: 1 }), retention: retentionSchema.optional() })
      .meta({ id: "NewTopic" }),
    response: {
      status: 201,
      description: "The new topic.",
      body: topicSchema,
      headers: { Location: z.string() },
    },
    errors: ["invalid_topic", "topic_exists", "too_many_topics", ...WRITE_ERRORS],
    async handle({ body: { name, retention = {} }, request, reply }, context) {
      assertWritable(name);
      context.audit.note(request, [`create topic ${name}`]);
      await submitAsAdmin(context, request, {
        kind: "create-topic",
        topic: name,
        retention,
        ifMissing: false,
      });
      const topic = context.broker.topics.get(name);
      if (topic === undefined) throw new JangadaError("topic_not_found", "it was deleted at once");
      reply.header("Location", publicPath(request, `/topics/${encodeURIComponent(name)}`));
      return topicJson(context, topic);
    },
  }),

  route({
    operationId: "listTopics",
    method: "GET",
    path: "/topics",
    tag: "topics",
    summary: "Lists topics by name",
    requires: "admission",
    query: {
      prefix: z.string().optional().describe("Lists only topics whose names start with this prefix."),
      sort: sortBy(["name", "messagesIn", "bytesIn", "messages", "bytes"]),
      ...pageQuery,
      consistency,
    },
    response: {
      status: 200,
      description: "A page of topics.",
      body: z.object({ topics: z.array(topicSchema), next: nextCursor }).meta({ id: "TopicPage" }),
    },
    errors: ["no_leader"],
    async handle({ query, request }, context) {
      const { broker } = context;
      const { prefix = "", sort = "name", cursor, limit } = query;
      if (sort !== "name") {
        await awaitConsistency(context, query);
        const permissions = await requestPermissionsOf(context, request);
        const shown = (name: string): boolean => name.startsWith(prefix) && permissions().mayRead(name);
        const { rows, next } = await context.rankings.topics.searchPage(
          query,
          (visit, isWanted) =>
            context.monitoring.overview.measureTopics({ figure: sort, prefix, visit, isWanted }),
          shown,
        );
        const topics = rows.filter(shown).flatMap((name) => broker.topics.get(name) ?? []);
        return { topics: topics.map((topic) => topicJson(context, topic)), next };
      }
      const after = keyOfCursor(cursor, isStoredName);
      await awaitConsistency(context, query);
      const found = await context.guard.admit(request, (identity) =>
        readableTopics(broker, context.gate.permissionsOf(identity), { prefix, after, limit: limit + 1 }),
      );
      const { rows, next } = pageOf(found, limit, ({ name }) => name);
      return { topics: rows.map((topic) => topicJson(context, topic)), next };
    },
  }),

  route({
    operationId: "showTopic",
    method: "GET",
    path: "/topics/:topic",
    tag: "topics",
    summary: "Shows a topic",
    requires: "read",
    params: topicParams,
    query: { consistency },
    response: { status: 200, description: "The topic.", body: topicSchema },
    errors: ["invalid_topic", "topic_not_found", "no_leader"],
    async handle({ params, query }, context) {
      await awaitConsistency(context, query);
      return topicJson(context, topicNamed(context.broker, params.topic));
    },
  }),

  route({
    operationId: "updateTopic",
    method: "PATCH",
    path: "/topics/:topic",
    tag: "topics",
    summary: "Changes a topic's retention; null reverts a limit to the matching rule or the node's default",
    requires: "admin",
    params: topicParams,
    body: z
      .strictObject({ retention: z.strictObject({ ageMs: positive.nullish(), bytes: positive.nullish() }) })
      .meta({ id: "TopicChange" }),
    response: { status: 200, description: "The updated topic.", body: topicSchema },
    errors: ["invalid_topic", "topic_not_found", ...WRITE_ERRORS],
    async handle({ params: { topic }, body: { retention }, request }, context) {
      context.audit.note(request, [`retention ${JSON.stringify(retention)}`]);
      await submitAsAdmin(context, request, { kind: "update-topic", topic, retention });
      return topicJson(context, topicNamed(context.broker, topic));
    },
  }),

  route({
    operationId: "deleteTopic",
    method: "DELETE",
    path: "/topics/:topic",
    tag: "topics",
    summary: "Deletes a topic and its messages; its open streams receive `event: deleted` and close",
    requires: "admin",
    params: topicParams,
    response: NO_CONTENT as RouteResponse,
    otherResponses: [
      {
        status: 200,
        description:
          "The topic does not exist, but the dead letters of its messages have lost their payloads.",
        body: removalsSchema,
      },
    ],
    errors: ["invalid_topic", "topic_not_found", ...WRITE_ERRORS],
    async handle({ params: { topic }, request, reply }, context) {
      const { broker, cluster } = context;
      let erased = NO_REMOVALS;
      // The command erases the dead letters of a missing topic too, after which they can no longer be counted.
      if (broker.topics.get(topic) === undefined) {
        await cluster.readBarrier();
        erased = await removedWithTopic(broker, topic);
      }
      try {
        await submitAsAdmin(context, request, { kind: "delete-topic", topic });
      } catch (error) {
        const isMissing = error instanceof JangadaError && error.code === "topic_not_found";
        if (!isMissing || !removesAny(erased)) throw error;
        reply.code(200).type(JSON_RESPONSE_TYPE);
        return JSON.stringify(erased);
      }
      return undefined;
    },
  }),

  route({
    operationId: "erase",
    method: "POST",
    path: "/erasure",
    tag: "topics",
    summary: "Erases the payloads of deleted topics from all members' files now, and reports the progress",
    requires: "admin",
    query: {
      through: positive
        .optional()
        .describe("The `through` value from the first response, to poll the progress of the same erasure."),
    },
    response: {
      status: 200,
      description: "The progress of the erasure. Repeat the request with `through` until `done` is true.",
      body: z
        .object({
          through: countSchema,
          done: z.boolean(),
          members: z.array(
            z.object({
              node: z.string(),
              pending: z.string().nullable().describe("What the member is doing; null once it is done."),
            }),
          ),
          unanswered: z
            .array(z.string())
            .describe("The members that did not respond, because they are down or busy."),
        })
        .meta({ id: "Erasure" }),
    },
    errors: ["no_leader"],
    async handle({ query: { through }, request }, { audit, cluster, ofMember }) {
      await cluster.readBarrier();
      if (through === undefined) audit.note(request, ["erase deleted topics"]);
      return ofMember().eraser.askAll(through);
    },
  }),
];
