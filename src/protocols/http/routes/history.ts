/** Routes that read one topic's stored messages: pages of history, oldest first, and the retained message. */

import type { IncomingMessage } from "node:http";
import { JangadaError } from "../../../errors.js";
import { FilterSet } from "../../../topics/filter-set.js";
import {
  awaitConsistency,
  caughtUp,
  consistency,
  positionHeader,
  positionHeaderSchema,
} from "../consistency.js";
import type { HttpContext } from "../context.js";
import { envelopeJson, envelopeSchema } from "../message/envelope.js";
import { propertyHeaderSchemas, propertyHeaders } from "../message/properties.js";
import { startOfPast } from "../request/past.js";
import { Query } from "../request/query.js";
import { pathOf, publicPath, topicParams } from "../request/topic-path.js";
import {
  acceptedType,
  answerWith,
  askedOf,
  historyAnswer,
  historyQuery,
  JSON_TYPE,
  pageBytes,
} from "./history-page.js";
import { type Call, type Route, route, UNLIMITED } from "./route.js";
import { topicNamed } from "./topics.js";

/** With the topic in the query, the link is only a query, which resolves correctly behind any proxy (RFC 3986, 5.2.2). */
function placeOf(request: IncomingMessage): string {
  const url = request.url ?? "";
  const topic = new Query(url).one("topic");
  return topic === undefined
    ? `${publicPath(request, pathOf(url))}?`
    : `?topic=${encodeURIComponent(topic)}&`;
}

async function history(
  call: Call<typeof topicParams, typeof historyQuery>,
  context: HttpContext,
): Promise<string | Buffer> {
  const { broker } = context;
  const asked = askedOf(call);
  const { topic, after, through } = await caughtUp(context, () => ({
    topic: topicNamed(broker, call.params.topic),
    after: asked.afterId === undefined ? 0 : broker.positionOf(asked.afterId),
    through: broker.head,
  }));
  const filters = new FilterSet([{ filter: topic.name, qos: 0 }]);
  const start =
    asked.past === null ? after : await startOfPast(context, call.reply.raw, filters, asked.past, through);
  // Pages that are read at the same time are all in memory. An edge counts no messages, so it must expect a full page.
  const storedBytes = topic.messages === 0 && topic.newestPosition > 0 ? undefined : topic.bytes;
  return context.answers.make(call.reply.raw, pageBytes(context, asked.limit, storedBytes), async () => {
    const page = await broker.history(topic, start, asked.limit, through);
    const range = { place: placeOf(call.request), newest: topic.newestPosition, through };
    return answerWith(context, call.reply, asked, page, range);
  });
}

export const historyRoutes: readonly Route[] = [
  route({
    operationId: "history",
    method: "GET",
    path: "/topics/:topic/messages",
    atOnce: UNLIMITED,
    tag: "messages",
    summary: "Kept messages, oldest first",
    requires: "read",
    params: topicParams,
    query: historyQuery,
    answer: historyAnswer,
    errors: ["invalid_topic", "invalid_cursor", "topic_not_found", "not_acceptable", "no_leader"],
    before: (request) => void acceptedType(request),
    handle: history,
  }),

  route({
    operationId: "retained",
    method: "GET",
    path: "/topics/:topic/retained",
    tag: "messages",
    summary: "The retained message",
    requires: "read",
    params: topicParams,
    query: { consistency },
    answer: {
      status: 200,
      description: "The message. Its properties come as headers too, unless they are longer than 4 KiB.",
      body: { [JSON_TYPE]: envelopeSchema },
      headers: { ...positionHeaderSchema, ...propertyHeaderSchemas },
    },
    errors: ["invalid_topic", "topic_not_found", "retained_not_found", "no_leader"],
    async handle({ params: { topic }, query, reply }, context) {
      const { broker } = context;
      await awaitConsistency(context, query);
      topicNamed(broker, topic);
      reply.headers(positionHeader(context));
      const [message] = broker.retained(new FilterSet([{ filter: topic, qos: 0 }]));
      if (message === undefined) throw new JangadaError("retained_not_found");
      reply.type(JSON_TYPE).headers(propertyHeaders(message));
      return envelopeJson(message, broker.eventId(message.position));
    },
  }),
];
