/**
 * Finds the position at which the last N messages of a set of topics begin.
 *
 * The search moves backwards from the topics' newest position in windows, and reads each window as one page.
 * A window without these topics costs only an index lookup. The window grows while it finds few messages and
 * is halved when it overflows the page, so the number of reads is logarithmic in the distance.
 */
import { FairQueue } from "../../../../common/fair-queue.ts";
import { bodyBytes, type StoredMessage } from "../../../state-machine/message.ts";
import type { HistoryStartQuery, ReadPage, ReadQuery, TopicSelection } from "../../message-store.ts";
import type { RecentMessages } from "../memory/recent-messages.ts";
import type { StoredTopicState, TopicTable } from "../memory/topic-table.ts";
import type { SegmentCatalog } from "../segments/segment-catalog.ts";
import type { SegmentReader } from "./segment-reader.ts";
import { positionBefore } from "./time-search.ts";

const PAGE_MESSAGES_MAX = 2_000;
const PAGE_BYTES_MAX = 1024 * 1024;
/**
 * The maximum number of concurrent disk reads for all "last N messages" searches together. Each read holds a
 * page of messages, so this bounds the memory when many clients request history at once. A small node allows fewer.
 */
const READS_MAX = 16;
const READS_MIN = 2;
/**
 * At the density of the last read, the next one covers at most this multiple of the missing messages. Its page
 * holds twice their number, so a wider read would overflow.
 */
const SPARE_FACTOR = 1.5;

interface Parts {
  readonly catalog: SegmentCatalog;
  readonly table: TopicTable;
  readonly recent: RecentMessages;
  readonly reader: SegmentReader;
}

export class HistorySearch {
  readonly #parts: Parts;
  readonly #reads: FairQueue;

  /** `bytesMax` is the memory for the pages that are being read. */
  constructor(parts: Parts, bytesMax: number) {
    this.#parts = parts;
    this.#reads = new FairQueue(
      Math.max(READS_MIN, Math.min(READS_MAX, Math.floor(bytesMax / PAGE_BYTES_MAX))),
    );
  }

  /**
   * Converts a query such as "the last 10 messages" into the position after which to start reading. See
   * `ReadableStore.startOfHistory`.
   */
  async start(query: HistoryStartQuery): Promise<number> {
    const { catalog, recent } = this.#parts;
    const { last, sinceMs } = query;
    const through = Math.min(query.through, recent.lastPosition);
    if (last === 0) return through;
    const older = sinceMs > 0 ? await this.#reads.run("", () => positionBefore(catalog, recent, sinceMs)) : 0;
    if (!Number.isFinite(last) || older >= through) return Math.min(older, through);
    return this.#goBack(query, older, through);
  }

  async #goBack(
    { topics, last, nowMs, isWanted }: HistoryStartQuery,
    lowest: number,
    through: number,
  ): Promise<number> {
    const { table, catalog } = this.#parts;
    const { unlisted } = catalog.suspects;
    let window = new Window(last);
    let states = "ids" in topics ? table.above(topics.ids, lowest) : null;
    let start = through;
    let upper = through;
    let missing = last;
    let expired = 0;
    /** The number of positions that the last read covered if it found messages, and otherwise 0. */
    let fruitfulWidth = 0;
    while (missing > 0 && isWanted?.() !== false) {
      // A wildcard search starts by testing the topic of every message. Once it covers more messages than
      // there are topics, testing every topic once is cheaper. So switch to a list of the matching topics.
      if (states === null && "accepts" in topics && through - upper + window.width > table.size)
        states = await table.accepted(catalog.scheduler, topics.accepts, lowest);
      const newest = states === null ? upper : newestUpTo(states, upper);
      // The queried topics have no message after `newest` in the part that is left to search, so jump back to
      // there. Also reset `window`, the number of positions per read. It grew while reads found nothing, and
      // could now cover far more messages than are needed. A short jump after a read with messages is only the
      // usual distance between scattered topics, for which the window already has the right size.
      if (upper - newest > fruitfulWidth) window = new Window(missing);
      upper = newest;
      if (upper <= lowest) break;
      const after = Math.max(lowest, upper - window.width);
      const query: ReadQuery = {
        topics: states === null ? topics : within(states, after, upper),
        after,
        through: upper,
        messagesMax: Math.min(PAGE_MESSAGES_MAX, 2 * (missing + expired)),
        bytesMax: PAGE_BYTES_MAX,
      };
      const found = this.#findRecent(query, nowMs) ?? (await this.#findStored(query, nowMs));
      window.adapt(query, found);
      if (found.next === upper) {
        const counted = found.unexpired.slice(-missing);
        start = (counted[0] ?? start + 1) - 1;
        missing -= counted.length;
        expired += found.messages - found.unexpired.length;
        fruitfulWidth = found.messages > 0 ? upper - after : 0;
        upper = after;
        if (counted.length > 0) window.narrowTo((SPARE_FACTOR * missing * fruitfulWidth) / counted.length);
        if (states !== null && missing > 0)
          window.widenTo(Math.min(missing, PAGE_MESSAGES_MAX / 2) * meanDistance(states, upper));
      }
      if (missing > 0 && catalog.scheduler.isDue()) await catalog.scheduler.nextTurn();
    }
    // Fail if the search passed over a damaged part of a file whose topics are unknown. That part may have
    // held matching messages, which would make the result wrong.
    catalog.suspects.assertListed(missing > 0 ? lowest : start, through, unlisted);
    return start;
  }

  #findRecent(query: ReadQuery, nowMs: number): Found | null {
    const page = this.#parts.reader.readRecent(query);
    return page && foundIn(page, nowMs);
  }

  #findStored(query: ReadQuery, nowMs: number): Promise<Found> {
    return this.#reads.run("", async () => foundIn(await this.#parts.reader.read(query), nowMs));
  }
}

/**
 * What a search needs to know of a page. It must not keep the page itself, because its variables stay in
 * memory while it waits for its next read, and the number of waiting searches is not limited.
 */
interface Found {
  readonly next: number;
  readonly messages: number;
  readonly bytes: number;
  /** The positions of the messages that have not expired. */
  readonly unexpired: readonly number[];
}

function foundIn({ messages, next }: ReadPage, nowMs: number): Found {
  return {
    next,
    messages: messages.length,
    bytes: messages.reduce((sum, message) => sum + bodyBytes(message), 0),
    unexpired: messages.filter((message) => isUnexpired(message, nowMs)).map(({ position }) => position),
  };
}

/**
 * Decides how many stream positions each read covers while searching backwards for the last N messages. The
 * number grows while reads find few messages, and is halved when they find more than fit in a page.
 */
class Window {
  width: number;
  /**
   * The stream position at which a read last had to stop because it found too many messages, or Infinity if
   * none has. The search runs from new messages to old, and keeps its reads small until it reaches this
   * position. Larger reads would only hit the same burst of messages again.
   */
  #overflowedThrough = Number.POSITIVE_INFINITY;

  constructor(missing: number) {
    this.width = Math.min(missing, PAGE_MESSAGES_MAX);
  }

  /**
   * Makes the next read of a "last N messages" search cover at least `width` stream positions. The call is
   * ignored if an earlier read returned too many messages. The caller's estimate assumes evenly spread
   * messages, and is then known to be unreliable.
   */
  widenTo(width: number): void {
    if (!Number.isFinite(this.#overflowedThrough)) this.width = Math.max(this.width, Math.ceil(width));
  }

  narrowTo(width: number): void {
    this.width = Math.min(this.width, Math.ceil(width));
  }

  adapt({ after, through, messagesMax, bytesMax }: ReadQuery, { messages, bytes, next }: Found): void {
    if (next < through) {
      this.width = Math.ceil((through - after) / 2);
      this.#overflowedThrough = next;
      return;
    }
    if (after > this.#overflowedThrough) return;
    if (messages === 0) this.width *= 4;
    else if (2 * messages <= messagesMax && 2 * bytes < bytesMax) this.width *= 2;
  }
}

function isUnexpired({ expiresAtMs }: StoredMessage, nowMs: number): boolean {
  return expiresAtMs === 0 || expiresAtMs > nowMs;
}

/**
 * Returns the highest position up to `through` at which these topics may have a message, or 0 if there is
 * none.
 */
function newestUpTo(states: readonly StoredTopicState[], through: number): number {
  let newest = 0;
  for (const { messages, firstPosition, lastPosition } of states)
    if (messages > 0 && firstPosition <= through) newest = Math.max(newest, lastPosition);
  return Math.min(newest, through);
}

/**
 * Estimates the number of positions between consecutive messages of these topics, assuming that they are
 * evenly spread. The estimate errs on the low side.
 */
function meanDistance(states: readonly StoredTopicState[], through: number): number {
  let oldest = through;
  let count = 1;
  for (const { messages, firstPosition } of states) {
    if (messages === 0 || firstPosition > through) continue;
    oldest = Math.min(oldest, firstPosition);
    count += messages;
  }
  return (through - oldest) / count;
}

/** Selects the topics that may have a message above `after` and up to `through`. */
function within(states: readonly StoredTopicState[], after: number, through: number): TopicSelection {
  const ids: number[] = [];
  for (const { ref, firstPosition, lastPosition } of states)
    if (firstPosition <= through && lastPosition > after) ids.push(ref.id);
  return { ids };
}
