/** Finds and reads the page of history that a request asks for, forwards or backwards. */
import type { ServerResponse } from "node:http";
import { limits } from "../../../limits/limits.js";
import { bodyBytes, type StoredMessage } from "../../../state-machine/effects.js";
import type { ReadPage } from "../../../store/message-store.js";
import type { FilterSet } from "../../../topics/filter-set.js";
import { type Past, startOfPast } from "../../past-rules.js";
import type { HttpContext } from "../context.js";
import { type End, throughOf } from "./before.js";
import { assertWanted } from "./past-reads.js";

export interface PageQuery {
  /** Counts where `past` is `null`. */
  readonly after: number;
  readonly past: Past | null;
  readonly end: End | null;
  readonly limit: number;
  /** If the messages of `past` do not fit into the page, it has the newest of them. */
  readonly isBackward: boolean;
}

/** One topic, or filters. */
export interface Source {
  readonly filters: FilterSet;
  /** The newest position of the stream when the request began. */
  readonly head: number;
  /** No message of the source lies above this position. */
  readonly newest: number;
  /** The room that a page needs in memory. */
  readonly pageBytes: number;
  read(after: number, limit: number, through: number): Promise<ReadPage>;
}

export interface FoundPage extends ReadPage {
  /** The end of the range. A stream from there repeats nothing of the last page, and misses nothing. */
  readonly through: number;
  readonly isLast: boolean;
  /** The page was counted back from `end`, and there are messages before it. */
  readonly hasOlder: boolean;
}

/** JSON writes a control character as six. */
const BACKWARD_BYTES_MAX = limits.historyTextBytesMax / 6;

export async function findPage(
  context: HttpContext,
  response: ServerResponse,
  source: Source,
  { after, past, end, limit, isBackward }: PageQuery,
): Promise<FoundPage> {
  const { filters, newest } = source;
  const through = await throughOf(context, response, filters, end, source.head);
  const start = past === null ? after : await startOfPast(context, response, filters, past, through);
  const isWhole = (page: ReadPage): boolean =>
    page.next >= Math.min(newest, through) || page.messages.length === past?.last;
  const read = (from: number): Promise<ReadPage> => {
    assertWanted(response);
    return source.read(Math.min(from, through), limit, through);
  };
  // Pages that are read at the same time are all in memory.
  return context.answers.make(response, source.pageBytes, async () => {
    let page = await read(start);
    let messages = isBackward ? newestThatFit(page.messages) : page.messages;
    while (isBackward && !isWhole(page)) {
      page = await read(page.next);
      messages = newestThatFit([...messages, ...page.messages]);
    }
    const below = (messages[0]?.position ?? 0) - 1;
    const hasOlder =
      end !== null &&
      past !== null &&
      Number.isFinite(past.last) &&
      below > 0 &&
      (await startOfPast(context, response, filters, { ...past, last: 1 }, below)) < below;
    const trimmedThrough = start < through ? Math.min(page.trimmedThrough, through) : 0;
    return { messages, next: page.next, trimmedThrough, through, isLast: isWhole(page), hasOlder };
  });
}

/** At least one, if there is any. */
function newestThatFit(messages: readonly StoredMessage[]): readonly StoredMessage[] {
  let bytes = 0;
  const excess = messages.findLastIndex((message) => {
    bytes += bodyBytes(message);
    return bytes > BACKWARD_BYTES_MAX;
  });
  return messages.slice(Math.min(excess + 1, messages.length - 1));
}
