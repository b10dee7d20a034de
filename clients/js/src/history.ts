/** Reads stored and retained messages, with automatic pagination. */
import { type Query, topicPath } from "./address.js";
import type { Request } from "./exchange.js";
import type { Cancellable } from "./managing.js";
import { checkedRecord, type MessageRecord, TopicMessage } from "./message.js";
import { shaped } from "./shape.js";
import type { Gap } from "./stream-item.js";
import {
  isReplay,
  orUnsupported,
  type ReplayOptions,
  replayQuery,
  timeInQuery,
  unsupported,
} from "./stream-options.js";
import type * as Wire from "./wire.js";

export interface RangeOptions extends ReplayOptions {
  /**
   * The exclusive end of the range: an event id, or a time in the same formats as `since`. To page backwards,
   * combine an event id with `last`.
   */
  readonly before?: Date | number | string | undefined;
}

export function rangeQuery(range: RangeOptions): Query {
  return { ...replayQuery(range), before: timeInQuery(range.before) };
}

export interface HistoryOptions extends RangeOptions, Cancellable {
  /** The event id after which to start reading. */
  readonly after?: string;
  /** Called when retention removed messages before they could be read. */
  readonly onGap?: (gap: Gap) => void;
}

type Get = (path: string, query: NonNullable<Request["query"]>) => Promise<unknown>;

const PAGE_MESSAGES = 500;

const pageIn = (response: unknown): Wire.HistoryPage =>
  shaped<Wire.HistoryPage>(response, { messages: "object", next: "any" });

export async function* historyRecords(
  get: Get,
  filters: string | readonly string[],
  options: HistoryOptions,
): AsyncGenerator<MessageRecord, void, void> {
  let { after } = options;
  const before = timeInQuery(options.before);
  // History is read oldest first. If the caller gave only an end (`before`), add `since: 0` to start at the
  // oldest message. The node would otherwise return only the last page before that end.
  const first = before === undefined || isReplay(options) ? replayQuery(options) : { since: 0 };
  // Choose between the routes `/topics/NAME/messages` and `/messages`. With the `last` or `since` option, use
  // `/messages` even for a single topic. A node that is too old for those options then returns an error. On
  // the other route, it would ignore them and return the wrong messages.
  const isOneTopic = typeof filters === "string" && !/[+#]/.test(filters) && !isReplay(options);
  // Yield at most `last` messages, even if more are published while the pages are being read.
  let left = (after === undefined ? options.last : undefined) ?? Number.POSITIVE_INFINITY;
  do {
    const query = { ...(after === undefined && first), after, before, limit: PAGE_MESSAGES };
    const page = pageIn(
      await (isOneTopic
        ? get(topicPath(filters, "/messages"), query)
        : get("messages", { topic: filters, ...query }).catch(
            orUnsupported('filters, "last" and "since" in history'),
          )),
    );
    // An older node ignores the `before` parameter, and can be recognized because its response has no
    // `previous` field. Check every page, because each may come from a different node.
    if (before !== undefined && !("previous" in page)) throw unsupported('"before"');
    if (page.gap !== undefined) options.onGap?.(page.gap);
    for (const record of page.messages.slice(0, left)) yield checkedRecord(record);
    left -= page.messages.length;
    after = page.next ?? undefined;
  } while (after !== undefined && left > 0);
}

export async function* retainedMessages(
  get: Get,
  filters: string | readonly string[],
): AsyncGenerator<TopicMessage, void, void> {
  let cursor: string | undefined;
  do {
    const query = { topic: filters, cursor, limit: PAGE_MESSAGES };
    const page = pageIn(
      await get("retained", query).catch(orUnsupported("the retained messages of filters")),
    );
    for (const record of page.messages) yield new TopicMessage(checkedRecord(record), true);
    cursor = page.next ?? undefined;
  } while (cursor !== undefined);
}

export async function* historyMessages(
  ...asked: Parameters<typeof historyRecords>
): AsyncGenerator<TopicMessage, void, void> {
  for await (const record of historyRecords(...asked)) yield new TopicMessage(record);
}
