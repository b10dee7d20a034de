/** Reads stored and retained messages, page after page. */
import { topicPath } from "./address.js";
import type { Request } from "./exchange.js";
import { checkedRecord, TopicMessage } from "./message.js";
import { shaped } from "./shape.js";
import type { Gap } from "./stream-item.js";
import { isPast, orUnsupported, type PastOptions, pastQuery } from "./stream-options.js";
import type { Cancellable } from "./topics.js";

export interface HistoryOptions extends PastOptions, Cancellable {
  /** An event id. */
  readonly after?: string;
  /** Messages were trimmed before they could be read. */
  readonly onGap?: (gap: Gap) => void;
}

type Get = (path: string, query: NonNullable<Request["query"]>) => Promise<unknown>;

const PAGE_MESSAGES = 500;

interface Page {
  readonly messages: readonly unknown[];
  readonly next: string | null;
  readonly gap?: Gap;
}

const pageIn = (answer: unknown): Page => shaped<Page>(answer, { messages: "object", next: "any" });

export async function* history(
  get: Get,
  filters: string | readonly string[],
  options: HistoryOptions,
): AsyncGenerator<TopicMessage, void, void> {
  let { after } = options;
  // A topic's own route at an older node would ignore `last` and `since`. That node does not have the other route.
  const isOneTopic = typeof filters === "string" && !/[+#]/.test(filters) && !isPast(options);
  // What is published while the pages are read must not make the last ten eleven.
  let left = (after === undefined ? options.last : undefined) ?? Number.POSITIVE_INFINITY;
  do {
    const query = { ...(after === undefined && pastQuery(options)), after, limit: PAGE_MESSAGES };
    const page = pageIn(
      await (isOneTopic
        ? get(topicPath(filters, "/messages"), query)
        : get("messages", { topic: filters, ...query }).catch(
            orUnsupported('filters, "last" and "since" in history'),
          )),
    );
    if (page.gap !== undefined) options.onGap?.(page.gap);
    for (const record of page.messages.slice(0, left)) yield new TopicMessage(checkedRecord(record));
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
