/** Finds and reads the page of history that a request asks for, forwards or backwards. */
import type { ServerResponse } from "node:http";
import { limits } from "../../../base/limits/limits.ts";
import { bodyBytes, type StoredMessage } from "../../../state-machine/message.ts";
import type { ReadPage } from "../../../store/message-store.ts";
import { findReplayStart, type ReplayWindow, timeMsOf } from "../../replay-rules.ts";
import type { HttpContext } from "../context.ts";
import { NotSmall } from "../response-budget.ts";
import { type RangeEnd, resolveRangeEnd } from "./before.ts";
import { GUESSED_MIN, guessLast } from "./guess-last.ts";
import { assertClientConnected } from "./history-reads.ts";
import { readWithRetentionRetry } from "./retention-retry.ts";
import type { HistorySource } from "./source.ts";

export interface HistoryPageQuery {
  /**
   * The page contains only messages after this position. It is ignored if `history` is set, which selects the
   * start by `?last=` or `?since=` instead.
   */
  readonly after: number;
  readonly history: ReplayWindow | null;
  /** The time before which no message is returned, in milliseconds since 1970, or 0 for no bound. */
  readonly notBeforeMs: number;
  readonly end: RangeEnd | null;
  readonly limit: number;
  /** Whether the client pages backwards. If so, the newest messages are kept when not all fit in the page. */
  readonly isBackward: boolean;
}

export interface FoundPage extends ReadPage {
  /**
   * The message position at which the requested history ends, across all its pages. A client that has read
   * every page can open an event stream after this position, without duplicates or gaps.
   */
  readonly through: number;
  readonly isLast: boolean;
  /**
   * Whether the response should link to a page of older messages. That is the case if such messages exist,
   * and the client asked for the last messages before some point, as with `?last=10&before=now`.
   */
  readonly hasOlder: boolean;
}

/**
 * The maximum total size of the messages in one page, when a client pages backwards through history. JSON
 * escaping can make a payload six times larger, so a sixth of the response size limit is sure to fit.
 */
const BACKWARD_BYTES_MAX = limits.historyTextBytesMax / 6;

type Read = HistorySource["read"];

export function findPage(
  context: HttpContext,
  response: ServerResponse,
  source: HistorySource,
  query: HistoryPageQuery,
): Promise<FoundPage> {
  return readWithRetentionRetry(context.broker, {
    source,
    end: query.end,
    read: (from) => pageOf(context, response, from, query),
    // Decide whether an empty page is worth reading again, because retention may have deleted its messages
    // during the read. With `?after=`, it is not: that response tells the client about deleted messages, so
    // an empty page does not mislead it.
    isEmpty: ({ messages, isLast }) =>
      messages.length === 0 && isLast && query.after === 0 && query.history?.last !== 0,
  });
}

async function pageOf(
  context: HttpContext,
  response: ServerResponse,
  source: HistorySource,
  { after, history, notBeforeMs, end, limit, isBackward }: HistoryPageQuery,
): Promise<FoundPage> {
  const { filters, newest } = source;
  const through = await resolveRangeEnd(context, response, filters, end, source.head);
  const top = Math.min(newest, through);
  const sinceMs = history === null ? 0 : timeMsOf(history.since, context.broker.dateMs());
  const since = { atMs: Math.max(sinceMs, notBeforeMs) };
  const last = history?.last ?? Number.POSITIVE_INFINITY;
  const search = (last: number, upTo: number): Promise<number> =>
    findReplayStart(context, response, filters, { since, last }, upTo);
  /** Returns a function that reads one page. If `bytesMax` is given, it throws `NotSmall` for a larger page. */
  const readerOf =
    (bytesMax?: number): Read =>
    async (from, count, upTo) => {
      assertClientConnected(response);
      const page = await source.read(from, count, upTo, bytesMax);
      if (bytesMax === undefined) return page;
      const isCut = page.next < upTo && page.messages.length < count;
      if (isCut || page.messages.some((message) => bodyBytes(message) > bytesMax)) throw new NotSmall();
      return page;
    };
  const isWhole = (page: ReadPage): boolean => page.next >= top || page.messages.length === last;
  const found = async (first: ReadPage, read: Read): Promise<FoundPage> => {
    let page = first;
    let messages = isBackward ? newestThatFit(page.messages) : page.messages;
    while (isBackward && !isWhole(page)) {
      page = await read(page.next, limit, through);
      messages = newestThatFit([...messages, ...page.messages]);
    }
    const below = (messages[0]?.position ?? 0) - 1;
    const hasOlder = end !== null && Number.isFinite(last) && below > 0 && (await search(1, below)) < below;
    const trimmedThrough = after < through ? Math.min(page.trimmedThrough, through) : 0;
    return { messages, next: page.next, trimmedThrough, through, isLast: isWhole(page), hasOlder };
  };
  // Reserve memory for each page of messages before reading it, so that many concurrent reads cannot exhaust
  // the process's memory.
  const withReservedMemory = <Page>(make: (read: Read) => Promise<Page>): Promise<Page> =>
    context.responseBudget.make(
      response,
      source.pageBytes,
      () => make(readerOf()),
      (bytesMax) => make(readerOf(bytesMax)),
    );

  const isByCount = since.atMs === 0 && last >= GUESSED_MIN && last <= limit;
  if (isByCount && filters.exactTopic !== null) {
    const page = await withReservedMemory((read) =>
      guessLast({ search, read }, last, top).then((it) => it && found(it, read)),
    );
    if (page !== null) return page;
  }
  const cursor = Math.min(after, through);
  const start =
    history === null && notBeforeMs === 0 ? cursor : Math.max(cursor, await search(last, through));
  return withReservedMemory(async (read) => {
    // The search for `notBeforeMs` may also skip messages that retention has removed. Report those as a gap.
    const skippedGap = cursor > 0 && start > cursor ? (await read(cursor, 1, start)).trimmedThrough : 0;
    const page = await read(start, limit, through);
    return found({ ...page, trimmedThrough: Math.max(page.trimmedThrough, skippedGap) }, read);
  });
}

/**
 * Drops the oldest of `messages` until the rest total at most `BACKWARD_BYTES_MAX` bytes. The newest message
 * is always kept.
 */
function newestThatFit(messages: readonly StoredMessage[]): readonly StoredMessage[] {
  let bytes = 0;
  const excess = messages.findLastIndex((message) => {
    bytes += bodyBytes(message);
    return bytes > BACKWARD_BYTES_MAX;
  });
  return messages.slice(Math.min(excess + 1, messages.length - 1));
}
