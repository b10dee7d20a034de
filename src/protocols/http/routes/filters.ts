/**
 * Routes that page through the stored or retained messages matching topic filters, limited to what the client
 * may read.
 */
import type { IncomingMessage } from "node:http";
import * as z from "zod";
import { limits } from "../../../base/limits/limits.ts";
import { isStoredName } from "../../../base/topic-names/topic-name.ts";
import type { FilterSet } from "../../../topics/filter-set.ts";
import { assertMaySeePublishers, deliveredFilters, publisherQuery } from "../access/publisher-permission.ts";
import { readableFilters } from "../access/stream-permissions.ts";
import { awaitConsistency, caughtUp, consistency, positionHeader } from "../consistency.ts";
import { type HttpContext, identityOf } from "../context.ts";
import { findPage } from "../history/find-page.ts";
import type { HistorySource } from "../history/source.ts";
import { presenceUserQuery } from "../message/presence-user.ts";
import { cursorOfKey, keyOfCursor, pageQuery } from "../request/query.ts";
import { filtersOf } from "../stream/stream-plan.ts";
import {
  acceptedType,
  historyQuery,
  historyResponse,
  JSON_TYPE,
  pageBytes,
  pageText,
  parseHistoryRequest,
  respondWithPage,
  retainedPageSchema,
} from "./history-page.ts";
import { type Call, type Route, type RouteContext, route, UNLIMITED } from "./route.ts";

export const topicsParameter = z
  .array(z.string())
  .min(1)
  .max(limits.streamFiltersMax, `?topic= is given at most ${limits.streamFiltersMax} times`)
  .describe("A topic or topic filter; may be repeated. Encode `#` as `%23`.");

const messagesQuery = { topic: topicsParameter, ...historyQuery };
const retainedQuery = {
  topic: topicsParameter,
  ...pageQuery,
  consistency,
  ...publisherQuery,
  ...presenceUserQuery,
};

/**
 * Returns the start of a link to another page, to which the caller appends the cursor. The link is only a
 * query string, so it resolves correctly behind any proxy (RFC 3986, 5.2.2).
 */
function linkPrefixOf({ asked }: FilterSet): string {
  // Leave slashes unescaped (RFC 3986, 3.4) to keep the link short, because proxies limit header sizes.
  return `?${asked.map(({ filter }) => `topic=${encodeURIComponent(filter).replaceAll("%2F", "/")}&`).join("")}`;
}

/**
 * Narrows the topic filters in `asked` to the topics that the client may read, and calls `read` with the
 * result. Starts over if the client loses access to any of them during the read. Throws an authorization
 * error if a filter matches no readable topic or, with `withPublisher`, a topic whose publishers are hidden.
 */
export async function readWithinPermissions<Result>(
  { gate, guard }: HttpContext,
  request: IncomingMessage,
  asked: FilterSet,
  read: (readable: FilterSet) => Promise<Result>,
  withPublisher = false,
): Promise<Result> {
  for (;;) {
    const readable = await guard.admit(request, (identity) =>
      readableFilters(gate, identity, asked, { withPublisher }),
    );
    const result = await read(readable);
    const names = deliveredFilters(readable);
    const isStillPermitted = await guard.admit(request, (identity) => {
      if (!gate.permissionsOf(identity).mayReadAll(names, readable.except)) return false;
      if (withPublisher) assertMaySeePublishers(gate, identity, names);
      return true;
    });
    if (isStillPermitted) return result;
  }
}

async function messages(
  call: Call<Record<never, never>, typeof messagesQuery>,
  context: RouteContext,
): Promise<string | Buffer> {
  const { broker } = context;
  const { request, reply } = call;
  const filters = filtersOf(call.query.topic);
  const { user } = await identityOf(context, request);
  const asked = await caughtUp(context, () =>
    parseHistoryRequest(broker, call, context.warnings.to(call.reply.raw)),
  );
  const sourceOf = (readable: FilterSet): HistorySource => ({
    filters: readable,
    head: broker.head,
    newest: broker.head,
    pageBytes: pageBytes(context, asked.limit),
    read: (after, limit, through, bytesMax) =>
      broker.messages.matching(readable, after, limit, through, false, bytesMax),
    renewed: () => sourceOf(readable),
  });
  return context.historyReads.run(user, reply.raw, asked.limit, async () => {
    const page = await readWithinPermissions(
      context,
      request,
      filters,
      (readable) => findPage(context, reply.raw, sourceOf(readable), asked),
      call.query.publisher,
    );
    return respondWithPage(context, reply, asked, page, linkPrefixOf(filters));
  });
}

async function retained(
  { query, request, reply }: Call<Record<never, never>, typeof retainedQuery>,
  context: HttpContext,
): Promise<string | Buffer> {
  const { broker } = context;
  const filters = filtersOf(query.topic);
  const after = keyOfCursor(query.cursor, isStoredName);
  await awaitConsistency(context, query);
  // Record the newest message position before reading the retained messages. A client that opens an event
  // stream from that position then receives every update that this response lacks.
  const position = positionHeader(context);
  const { messages, hasMore } = await readWithinPermissions(
    context,
    request,
    filters,
    (readable) => broker.messages.retainedPage({ filters: readable, after, limit: query.limit }),
    query.publisher,
  );
  const last = hasMore ? messages.at(-1) : undefined;
  const local = query.consistency === "local" ? "&consistency=local" : "";
  const publisher = query.publisher ? "&publisher=true" : "";
  const presenceUser = query.presenceUser ? "&presenceUser=true" : "";
  reply.headers(position);
  return pageText(context, reply, acceptedType(request), {
    messages,
    withPublisher: query.publisher === true,
    withPresenceUser: query.presenceUser === true,
    next: last === undefined ? null : cursorOfKey(last.topic.name),
    nextAfter: ({ topic }) => cursorOfKey(topic.name),
    linkTo: (next) =>
      `${linkPrefixOf(filters)}cursor=${next}&limit=${query.limit}${local}${publisher}${presenceUser}`,
    gap: null,
  });
}

const BOTH_ROUTES = {
  method: "GET",
  tag: "messages",
  // Require only that the client may use this node. Read permissions are enforced by the handlers, which
  // narrow the requested topic filters to what the client may read.
  requires: "admission",
  isCompressed: true,
  before: (request: IncomingMessage) => void acceptedType(request),
} as const;

const ERRORS = [
  "invalid_topic",
  "invalid_filter",
  "not_authorized",
  "not_acceptable",
  "too_many_subscriptions",
  "no_leader",
] as const;

export const filterRoutes: readonly Route[] = [
  route({
    ...BOTH_ROUTES,
    operationId: "messages",
    path: "/messages",
    atOnce: UNLIMITED,
    summary: "Reads the message history of topic filters, oldest first",
    query: messagesQuery,
    response: historyResponse,
    errors: [...ERRORS, "invalid_cursor"],
    handle: messages,
  }),

  route({
    ...BOTH_ROUTES,
    operationId: "retainedMessages",
    path: "/retained",
    summary: "Lists the retained messages that match topic filters, sorted by topic",
    query: retainedQuery,
    response: {
      ...historyResponse,
      body: {
        ...historyResponse.body,
        [JSON_TYPE]: retainedPageSchema,
      },
    },
    errors: ERRORS,
    handle: retained,
  }),
];
