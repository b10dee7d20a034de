/**
 * Parses a request for a page of history, of one topic or of filters, and writes the response as JSON or
 * NDJSON.
 */
import type { IncomingMessage } from "node:http";
import type { FastifyReply } from "fastify";
import * as z from "zod";
import type { Warn } from "../../../../common/units.ts";
import { JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { NodeBroker, TopicView } from "../../../replica/broker.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import type { ReadPage } from "../../../store/message-store.ts";
import { FilterSet } from "../../../topics/filter-set.ts";
import { type ReplayWindow, SINCE_RULE, sinceOf, timeMsOf } from "../../replay-rules.ts";
import { publisherQuery } from "../access/publisher-permission.ts";
import { isLost, POSITION_HEADER, positionHeaderSchema } from "../consistency.ts";
import type { HttpContext } from "../context.ts";
import { beforeParameter, parseRangeEnd, plainCursor } from "../history/before.ts";
import type { FoundPage, HistoryPageQuery } from "../history/find-page.ts";
import type { HistorySource } from "../history/source.ts";
import { envelopeJson, envelopeSchema, eventId } from "../message/envelope.ts";
import { gapLine } from "../message/ndjson.ts";
import { presenceUserField } from "../message/presence-user.ts";
import { preferredType } from "../request/accept.ts";
import { nextCursor, Query, type ValuesOf } from "../request/query.ts";
import { parseReplayQuery, replayQuery } from "../request/replay.ts";
import { JSON_GROWTH, ResponseText } from "../response-text.ts";
import { NDJSON_TYPE } from "../stream/stream-formats.ts";
import { topicNamed } from "./topics.ts";

export const JSON_TYPE = "application/json";

/** A page of messages, with the cursors of the neighbouring pages. */
interface HistoryPage {
  readonly messages: readonly StoredMessage[];
  readonly withPublisher: boolean;
  readonly withPresenceUser?: boolean;
  /** The cursor of the next page, or `null` if this is the last page. */
  readonly next: string | null;
  /**
   * Returns the cursor for the page that follows message `last`. It replaces `next` if the response grows too
   * large and has to be cut off after that message. It is `null` if the page must not be cut, as when the
   * client pages backwards.
   */
  readonly nextAfter: ((last: StoredMessage) => string) | null;
  /**
   * How to fetch the page of older messages: `id` is the value to pass as `?before=`, and `link` is the URL.
   * It is present only if this request used `?before=`.
   */
  readonly previous?: { readonly id: string; readonly link: string } | null;
  readonly linkTo: ((next: string) => string) | null;
  /**
   * Tells the client that messages between these two event ids are missing, because retention deleted them or
   * a restore from backup lost them. It is `null` if none are missing, or if the request has no `?after=`.
   * Event streams report missing messages with the same fields.
   */
  readonly gap: { readonly after: string; readonly resumedAt: string } | null;
}

/** The OpenAPI schema of the JSON that `pageText` writes by hand. */
const historyPageSchema = z
  .object({
    messages: z.array(envelopeSchema),
    next: eventId.nullable(),
    previous: eventId
      .nullable()
      .optional()
      .describe(
        "The `before` value for the page of older messages. Present only if the request has `before`. Null on the oldest page, and when a range is read forwards.",
      ),
    gap: z.object({ after: eventId, resumedAt: eventId }).meta({ id: "Gap" }).optional(),
  })
  .meta({ id: "HistoryPage" });

export const retainedPageSchema = z
  .object({ messages: z.array(envelopeSchema), next: nextCursor })
  .meta({ id: "RetainedPage" });

/** Sets the `Content-Type` and `Link` headers for a page of messages, and returns the response body. */
export function pageText(
  { broker }: HttpContext,
  reply: FastifyReply,
  type: string,
  page: HistoryPage,
): string | Buffer {
  const { messages, gap, nextAfter, previous, withPublisher } = page;
  const isLines = type === NDJSON_TYPE;
  const text = ResponseText.forMessages(messages);
  if (!isLines) text.add('{"messages":[');
  else if (gap !== null) text.add(gapLine(gap.after, gap.resumedAt));
  let { next } = page;
  for (const [at, message] of messages.entries()) {
    if (!isLines && at > 0) text.add(",");
    const more = page.withPresenceUser ? presenceUserField(message) : "";
    text.add(
      envelopeJson(message, broker.eventId(message.position), broker.state.calendar, withPublisher, more),
    );
    if (isLines) text.add("\n");
    if (text.length < limits.historyTextBytesMax || at === messages.length - 1 || nextAfter === null)
      continue;
    next = nextAfter(message);
    break;
  }
  const ids = { next, previous: previous === null ? null : previous?.id, gap: gap ?? undefined };
  if (!isLines) text.add(`],${JSON.stringify(ids).slice(1)}`);
  const links = next === null || page.linkTo === null ? [] : [`<${page.linkTo(next)}>; rel="next"`];
  if (previous) links.push(`<${previous.link}>; rel="prev"`);
  if (links.length > 0) reply.header("Link", links.join(", "));
  reply.type(`${type}; charset=utf-8`);
  return text.whole();
}

/**
 * Estimates the response size for a page of up to `limit` stored messages, so that memory can be reserved
 * before reading them. `storedBytes` is the total size of the topic's messages, if known.
 */
export function pageBytes(
  { payloadBytesMax }: HttpContext,
  limit: number,
  storedBytes = Number.POSITIVE_INFINITY,
): number {
  return JSON_GROWTH * Math.min(storedBytes, limits.historyBytesMax, limit * payloadBytesMax);
}

/**
 * Returns an object that reads one topic's stored messages, in pages of `limit` messages.
 *
 * The caller must have looked up `topic` in this turn of the event loop. An outdated `topic.newestPosition`
 * would make the read miss the latest messages.
 */
export function topicSource(context: HttpContext, topic: TopicView, limit: number): HistorySource {
  const { broker } = context;
  // On an edge node, which stores no messages, a topic reports zero messages even if some were published.
  // Treat its size as unknown in that case, so that enough memory for a full page is reserved.
  const storedBytes = topic.messages === 0 && topic.newestPosition > 0 ? undefined : topic.bytes;
  return {
    filters: new FilterSet([{ filter: topic.name, qos: 0 }]),
    head: broker.head,
    newest: topic.newestPosition,
    pageBytes: pageBytes(context, limit, storedBytes),
    read: (after, count, through, bytesMax) =>
      broker.messages.history(topic, after, count, through, false, bytesMax),
    renewed: () => topicSource(context, topicNamed(broker, topic.name), limit),
  };
}

export function acceptedType({ headers }: IncomingMessage): string {
  const type = preferredType(headers.accept, [JSON_TYPE, NDJSON_TYPE]);
  if (type !== null) return type;
  throw new JangadaError("not_acceptable", `Accept has neither ${JSON_TYPE} nor ${NDJSON_TYPE}`);
}

export const historyQuery = {
  after: z
    .string()
    .optional()
    .describe("Returns messages after this event id. By default, starts at the earliest message."),
  limit: z
    .int()
    .min(1)
    .max(limits.historyLimitMax)
    .default(limits.historyLimitDefault)
    .describe(
      "The maximum number of messages per page. With `last`, it defaults to that number, up to the maximum.",
    ),
  ...replayQuery,
  notBefore: z
    .string()
    .optional()
    .describe(
      `A lower bound that no cursor overrides: ${SINCE_RULE}. Older messages are never returned, but their removal can be reported as a gap.`,
    ),
  before: beforeParameter.describe(
    `${beforeParameter.description} Without \`after\`, \`since\` or \`last\`, the page has the newest messages before this point.`,
  ),
  ...publisherQuery,
};

export const historyResponse = {
  status: 200,
  description:
    "A page of messages. The `Link` header points to the next page (`rel=next`) and to the page of older messages (`rel=prev`).",
  body: {
    [JSON_TYPE]: historyPageSchema,
    [NDJSON_TYPE]: z.string().describe("One JSON message envelope per line."),
  },
  headers: { Link: z.string(), ...positionHeaderSchema },
};

interface HistoryRequest extends HistoryPageQuery {
  readonly type: string;
  readonly query: ValuesOf<typeof historyQuery>;
}

/**
 * Parses a request for a page of history. Throws `invalid_cursor` for an event id that this node does not
 * know, or has not applied yet.
 */
export function parseHistoryRequest(
  broker: NodeBroker,
  { request, query }: { readonly request: IncomingMessage; readonly query: HistoryRequest["query"] },
  warn: Warn,
): HistoryRequest {
  const { last, limit, notBefore = "0" } = query;
  const after = plainCursor(broker, query.after);
  const before = plainCursor(broker, query.before);
  const written = new Query(request.url ?? "");
  const given = parseReplayQuery(written, warn);
  const isByLast = last !== undefined && last > 0 && written.one("limit") === undefined;
  const isBackward = before !== undefined && after === undefined && given === null;
  const begin: ReplayWindow | null = isBackward ? { last: limit, since: { atMs: 0 } } : given;
  // `?after=` overrides `?since=` and `?last=`. A client can thus fetch the next page by appending `after` to
  // its original URL.
  const history = after === undefined ? begin : null;
  return {
    type: acceptedType(request),
    query: { ...query, after },
    notBeforeMs: timeMsOf(sinceOf(notBefore, "?notBefore=", warn), broker.dateMs()),
    after: after === undefined ? 0 : broker.positionOf(after),
    history,
    end: parseRangeEnd(broker, before, history, warn),
    limit: isByLast ? Math.min(last, limits.historyLimitMax) : limit,
    isBackward,
  };
}

/**
 * Sets the headers of a history response and returns its body. `linkPrefix` is the start of the links to
 * other pages, to which the range parameters are appended.
 */
export function respondWithPage(
  context: HttpContext,
  reply: FastifyReply,
  asked: HistoryRequest,
  page: FoundPage,
  linkPrefix: string,
): string | Buffer {
  const { broker } = context;
  const { type, query, end, limit, isBackward } = asked;
  const linkWith = (range: Readonly<Record<string, string | number | boolean | undefined>>): string =>
    linkPrefix +
    Object.entries({
      ...range,
      notBefore: asked.notBeforeMs || undefined,
      limit,
      publisher: query.publisher || undefined,
    })
      .flatMap(([name, value]) => (value === undefined ? [] : `${name}=${encodeURIComponent(value)}`))
      .join("&");
  const [first] = page.messages;
  const id = page.hasOlder && first !== undefined ? broker.eventId(first.position) : null;
  const previous =
    id === null ? null : { id, link: linkWith({ before: id, since: query.since, last: query.last }) };
  reply.header(POSITION_HEADER, broker.eventId(page.through));
  return pageText(context, reply, type, {
    messages: page.messages,
    withPublisher: query.publisher === true,
    next: page.isLast ? null : broker.eventId(page.next),
    nextAfter: isBackward ? null : ({ position }) => broker.eventId(position),
    linkTo: (after) => linkWith({ after, before: end?.text }),
    ...(end === null ? {} : { previous }),
    gap: query.after === undefined ? null : gapOf(context, query.after, page),
  });
}

function gapOf({ broker }: HttpContext, after: string, page: ReadPage): HistoryPage["gap"] {
  if (page.trimmedThrough > 0) return { after, resumedAt: broker.eventId(page.trimmedThrough) };
  const position = broker.positionOf(after);
  return isLost(after, position) ? { after, resumedAt: broker.eventId(position) } : null;
}
