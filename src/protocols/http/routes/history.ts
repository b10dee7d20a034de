/** The route that reads one topic's stored messages in pages, oldest first. */

import type { IncomingMessage } from "node:http";
import { admitToPublishers } from "../access/publisher-permission.ts";
import { caughtUp } from "../consistency.ts";
import { identityOf } from "../context.ts";
import { findPage } from "../history/find-page.ts";
import { Query } from "../request/query.ts";
import { pathOf, publicPath, topicParams } from "../request/topic-path.ts";
import {
  acceptedType,
  historyQuery,
  historyResponse,
  parseHistoryRequest,
  respondWithPage,
  topicSource,
} from "./history-page.ts";
import { type Call, type Route, type RouteContext, route, UNLIMITED } from "./route.ts";
import { topicNamed } from "./topics.ts";

/**
 * Returns the start of a link to another page. If the request names the topic in its query, the link is only
 * a query string, so it resolves correctly behind any proxy (RFC 3986, 5.2.2).
 */
function linkPrefixOf(request: IncomingMessage): string {
  const url = request.url ?? "";
  const topic = new Query(url).one("topic");
  return topic === undefined
    ? `${publicPath(request, pathOf(url))}?`
    : `?topic=${encodeURIComponent(topic)}&`;
}

async function history(
  call: Call<typeof topicParams, typeof historyQuery>,
  context: RouteContext,
): Promise<string | Buffer> {
  const { broker } = context;
  const { request, reply } = call;
  const { user } = await identityOf(context, request);
  const { asked, source } = await caughtUp(context, () => {
    const topic = topicNamed(broker, call.params.topic);
    const asked = parseHistoryRequest(broker, call, context.warnings.to(reply.raw));
    return { asked, source: topicSource(context, topic, asked.limit) };
  });
  return context.historyReads.run(user, reply.raw, asked.limit, async () => {
    const page = await findPage(context, reply.raw, source, asked);
    // Check the permission after the read, because it may be revoked meanwhile.
    if (call.query.publisher) await admitToPublishers(context, request, call.params.topic);
    return respondWithPage(context, reply, asked, page, linkPrefixOf(request));
  });
}

export const historyRoutes: readonly Route[] = [
  route({
    operationId: "history",
    method: "GET",
    path: "/topics/:topic/messages",
    atOnce: UNLIMITED,
    tag: "messages",
    summary: "Reads a topic's message history, oldest first",
    requires: "read",
    isCompressed: true,
    params: topicParams,
    query: historyQuery,
    response: historyResponse,
    errors: ["invalid_topic", "invalid_cursor", "topic_not_found", "not_acceptable", "no_leader"],
    before: (request) => void acceptedType(request),
    handle: history,
  }),
];
