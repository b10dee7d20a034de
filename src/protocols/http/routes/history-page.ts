/** A page of history, of a topic or of filters: what a request asks for, and the answer as JSON or NDJSON. */
import type { IncomingMessage } from "node:http";
import type { FastifyReply } from "fastify";
import * as z from "zod";
import { JangadaError } from "../../../errors.js";
import { limits } from "../../../limits/limits.js";
import type { StoredMessage } from "../../../state-machine/effects.js";
import type { ReadPage } from "../../../store/message-store.js";
import { AnswerText } from "../answer-text.js";
import { isLost, POSITION_HEADER, positionHeaderSchema } from "../consistency.js";
import type { HttpContext } from "../context.js";
import { envelopeJson, envelopeSchema, eventId } from "../message/envelope.js";
import { gapLine } from "../message/ndjson.js";
import { preferredType } from "../request/accept.js";
import { type Past, pastOf, pastQuery } from "../request/past.js";
import { Query, type ValuesOf } from "../request/query.js";
import { NDJSON_TYPE } from "../stream/stream-formats.js";

export const JSON_TYPE = "application/json";

/** A page, with the ids around it. */
interface HistoryPage {
  readonly messages: readonly StoredMessage[];
  /** Where the next page begins; `null` when this one reaches the newest message. */
  readonly next: string | null;
  /** The same, if the page has to end early with this message. */
  readonly nextAfter: (last: StoredMessage) => string;
  readonly linkTo: (next: string) => string;
  /** Messages after the given id that retention trimmed, or a restore lost: the same notice that a stream gives. */
  readonly gap: { readonly after: string; readonly resumedAt: string } | null;
}

/** Describes the text of `pageText`. */
const historyPageSchema = z
  .object({
    messages: z.array(envelopeSchema),
    next: eventId.nullable(),
    gap: z.object({ after: eventId, resumedAt: eventId }).optional(),
  })
  .meta({ id: "HistoryPage" });

/** Sets the type and the link, and returns the body. */
export function pageText(
  { broker }: HttpContext,
  reply: FastifyReply,
  type: string,
  page: HistoryPage,
): string | Buffer {
  const { messages, gap } = page;
  const isLines = type === NDJSON_TYPE;
  const text = new AnswerText();
  if (!isLines) text.add('{"messages":[');
  else if (gap !== null) text.add(gapLine(gap.after, gap.resumedAt));
  let { next } = page;
  for (const [at, message] of messages.entries()) {
    if (!isLines && at > 0) text.add(",");
    text.add(envelopeJson(message, broker.eventId(message.position)));
    if (isLines) text.add("\n");
    if (text.length < limits.historyTextBytesMax || at === messages.length - 1) continue;
    next = page.nextAfter(message);
    break;
  }
  if (!isLines)
    text.add(`],"next":${JSON.stringify(next)}${gap === null ? "" : `,"gap":${JSON.stringify(gap)}`}}`);
  if (next !== null) reply.header("Link", `<${page.linkTo(next)}>; rel="next"`);
  reply.type(`${type}; charset=utf-8`);
  return text.whole();
}

/** How much larger than its payloads a page may be: JSON has quotes escaped, and bytes that are no text as base64. */
const JSON_GROWTH = 1.5;

/** Estimated size of a page; the real size is counted when it is sent. */
export function pageBytes(
  { payloadBytesMax }: HttpContext,
  limit: number,
  storedBytes = Number.POSITIVE_INFINITY,
): number {
  return JSON_GROWTH * Math.min(storedBytes, limits.historyBytesMax, limit * payloadBytesMax);
}

export function acceptedType({ headers }: IncomingMessage): string {
  const type = preferredType(headers.accept, [JSON_TYPE, NDJSON_TYPE]);
  if (type !== null) return type;
  throw new JangadaError("not_acceptable", `Accept has neither ${JSON_TYPE} nor ${NDJSON_TYPE}`);
}

export const historyQuery = {
  after: z.string().optional().describe("Messages above this event id; from the earliest when left out."),
  limit: z
    .int()
    .min(1)
    .max(limits.historyLimitMax)
    .default(limits.historyLimitDefault)
    .describe("Messages in a page. With `last`, the default is that number, up to the maximum."),
  ...pastQuery,
};

export const historyAnswer = {
  status: 200,
  description: "A page. A `Link` header with `rel=next` leads to the next one.",
  body: { [JSON_TYPE]: historyPageSchema, [NDJSON_TYPE]: z.string().describe("One envelope a line.") },
  headers: { Link: z.string(), ...positionHeaderSchema },
};

export interface Asked {
  readonly type: string;
  readonly afterId: string | undefined;
  /** `null` with `after`, so that a client may add `after` to the address of its first page. */
  readonly past: Past | null;
  readonly limit: number;
}

export function askedOf(call: {
  readonly request: IncomingMessage;
  readonly query: ValuesOf<typeof historyQuery>;
}): Asked {
  const { after, last, limit } = call.query;
  const query = new Query(call.request.url ?? "");
  const past = pastOf(query);
  const isByLast = last !== undefined && last > 0 && query.one("limit") === undefined;
  return {
    type: acceptedType(call.request),
    afterId: after,
    past: after === undefined ? past : null,
    limit: isByLast ? Math.min(last, limits.historyLimitMax) : limit,
  };
}

interface Range {
  /** The link to the next page, up to its `after`. */
  readonly place: string;
  /** No message that was asked for lies above this position. */
  readonly newest: number;
  /** The position up to which was read. A stream from there repeats nothing of the last page, and misses nothing. */
  readonly through: number;
}

/** Sets the headers and returns the body. */
export function answerWith(
  context: HttpContext,
  reply: FastifyReply,
  { type, afterId, past, limit }: Asked,
  page: ReadPage,
  { place, newest, through }: Range,
): string | Buffer {
  const { broker } = context;
  const isLast = page.next >= newest || page.messages.length === past?.last;
  reply.header(POSITION_HEADER, broker.eventId(through));
  return pageText(context, reply, type, {
    messages: page.messages,
    next: isLast ? null : broker.eventId(page.next),
    nextAfter: ({ position }) => broker.eventId(position),
    linkTo: (next) => `${place}after=${encodeURIComponent(next)}&limit=${limit}`,
    gap: afterId === undefined ? null : gapOf(context, afterId, page),
  });
}

function gapOf({ broker }: HttpContext, after: string, page: ReadPage): HistoryPage["gap"] {
  if (page.trimmedThrough > 0) return { after, resumedAt: broker.eventId(page.trimmedThrough) };
  const position = broker.positionOf(after);
  return isLost(after, position) ? { after, resumedAt: broker.eventId(position) } : null;
}
