/** Reads stored and retained messages, with automatic pagination. */

import { refuse } from "../base/options.ts";
import { shaped } from "../base/shape.ts";
import {
  checkedRecord,
  type MessageRecord,
  type PublisherOptions,
  TopicMessage,
} from "../messages/message.ts";
import { type Query, topicPath } from "../requests/address.ts";
import type { Request } from "../requests/exchange.ts";
import type { Cancellable } from "../requests/managing.ts";
import { publisherQuery } from "../streams/publisher-option.ts";
import { type Gap, gapError } from "../streams/stream-item.ts";
import { isReplay, type ReplayOptions, replayQuery, timeInQuery } from "../streams/stream-options.ts";
import type * as Wire from "../wire.ts";

export interface RangeOptions extends ReplayOptions {
  /**
   * The exclusive end of the range: an event id, or a time in the same formats as `since`. To page backwards,
   * combine an event id with `last`.
   */
  readonly before?: Date | number | string | undefined;
}

/**
 * Removes the suffixes and the signature that a stream adds to an event id, and returns anything else
 * unchanged. The signature is not verified: `notBefore` limits what a cursor can reach.
 */
function plainCursor<Cursor>(cursor: Cursor): Cursor | string {
  return /^\d+-\d+-[a-z\d]{4}(?=[.~])/.exec(String(cursor))?.[0] ?? cursor;
}

/** Converts `notBefore` to Unix milliseconds. Throws `invalid_request`, so that a mistake reveals nothing. */
function lowerBoundMs({ notBefore }: HistoryOptions): number | undefined {
  if (notBefore === undefined) return undefined;
  const isTimestamp = typeof notBefore === "string" && /:\d\d.*(?:Z|[-+]\d\d(?::?\d\d)?)$/i.test(notBefore);
  const ms = Math.ceil(isTimestamp ? Date.parse(notBefore) : Number(notBefore));
  if (ms >= MILLISECONDS_MIN || (ms === 0 && (notBefore === 0 || notBefore instanceof Date))) return ms;
  refuse(
    "notBefore is a Date, milliseconds since 1970, or a time with its zone, such as 2030-01-31T18:00:00Z",
  );
}

export function rangeQuery(range: RangeOptions): Query {
  return { ...replayQuery(range), before: plainCursor(timeInQuery(range.before)) };
}

export interface RetainedOptions extends PublisherOptions, Cancellable {}

export interface HistoryOptions extends RangeOptions, PublisherOptions, Cancellable {
  /** The event id after which to start reading. It overrides `since` and `last`. */
  readonly after?: string;
  /**
   * A lower bound that no cursor overrides, such as the time when a user joined a room: a `Date`, Unix
   * milliseconds, or an RFC 3339 timestamp. Older messages are never returned.
   */
  readonly notBefore?: Date | number | string | undefined;
  /** Called when retention removed messages before they could be read. Without it, that throws `no_longer_kept`. */
  readonly onGap?: (gap: Gap) => void;
}

type Get = (path: string, query: NonNullable<Request["query"]>) => Promise<unknown>;

const PAGE_MESSAGES = 500;
/** The smallest accepted time, in 1973. A smaller number is probably in seconds. */
const MILLISECONDS_MIN = 1e11;

const pageIn = (response: unknown): Wire.HistoryPage =>
  shaped<Wire.HistoryPage>(response, { messages: "object", next: "any" });

export async function* historyRecords(
  get: Get,
  filters: string | readonly string[],
  options: HistoryOptions,
): AsyncGenerator<MessageRecord, void, void> {
  let after = plainCursor(options.after);
  const before = plainCursor(timeInQuery(options.before));
  const notBefore = lowerBoundMs(options);
  // History is read oldest first. If the caller gave only an end (`before`), add `since: 0` to start at the
  // oldest message. The node would otherwise return only the last page before that end.
  const first = before === undefined || isReplay(options) ? replayQuery(options) : { since: 0 };
  // The route of a single topic fails if the topic does not exist. With `last` or `since`, that is an empty result.
  const isOneTopic = typeof filters === "string" && !/[+#]/.test(filters) && !isReplay(options);
  // Yield at most `last` messages, even if more are published while the pages are being read.
  let left = (after === undefined ? options.last : undefined) ?? Number.POSITIVE_INFINITY;
  do {
    const query = {
      ...(after === undefined && first),
      after,
      before,
      notBefore,
      limit: PAGE_MESSAGES,
      ...publisherQuery(options),
    };
    const page = pageIn(
      await (isOneTopic
        ? get(topicPath(filters, "/messages"), query)
        : get("messages", { topic: filters, ...query })),
    );
    if (page.gap !== undefined && options.onGap === undefined) throw gapError(page.gap);
    if (page.gap !== undefined) options.onGap?.(page.gap);
    for (const record of page.messages.slice(0, left)) yield checkedRecord(record);
    left -= page.messages.length;
    after = page.next ?? undefined;
  } while (after !== undefined && left > 0);
}

export async function* retainedMessages(
  get: Get,
  filters: string | readonly string[],
  options: PublisherOptions,
): AsyncGenerator<TopicMessage, void, void> {
  let cursor: string | undefined;
  do {
    const query = { topic: filters, cursor, limit: PAGE_MESSAGES, ...publisherQuery(options) };
    const page = pageIn(await get("retained", query));
    for (const record of page.messages) yield new TopicMessage(checkedRecord(record), true);
    cursor = page.next ?? undefined;
  } while (cursor !== undefined);
}

export async function* historyMessages(
  ...asked: Parameters<typeof historyRecords>
): AsyncGenerator<TopicMessage, void, void> {
  for await (const record of historyRecords(...asked)) yield new TopicMessage(record);
}
