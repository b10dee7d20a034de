/**
 * Finds where the last messages of some topics begin. It goes back from the topics' newest position in windows, each of which is one
 * page of the ordinary reader, so a window without these topics costs a look at the indexes. A window grows while it finds little and
 * is halved when it overflows: the number of reads follows the logarithm of the distance.
 */
import { FairQueue } from "../../../common/fair-queue.js";
import { bodyBytes, type StoredMessage } from "../../state-machine/effects.js";
import type { PastQuery, ReadPage, ReadQuery, TopicSelection } from "../message-store.js";
import type { RecentMessages } from "./recent-messages.js";
import type { SegmentCatalog } from "./segment-catalog.js";
import type { SegmentReader } from "./segment-reader.js";
import { positionBefore } from "./time-search.js";
import type { TopicState, TopicTable } from "./topic-table.js";

const PAGE_MESSAGES_MAX = 2_000;
const PAGE_BYTES_MAX = 1024 * 1024;
/** Reads at once, over all searches: a crowd of new streams must not hold a page each. */
const READS_MAX = 16;

interface Parts {
  readonly catalog: SegmentCatalog;
  readonly table: TopicTable;
  readonly recent: RecentMessages;
  readonly reader: SegmentReader;
}

export class PastSearch {
  readonly #parts: Parts;
  readonly #reads = new FairQueue(READS_MAX);

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** See `MessageStore.startOfPast`. */
  async start(query: PastQuery): Promise<number> {
    const { catalog, recent } = this.#parts;
    const { last, sinceMs } = query;
    const through = Math.min(query.through, recent.lastPosition);
    if (last === 0) return through;
    const older = sinceMs > 0 ? await this.#reads.run("", () => positionBefore(catalog, recent, sinceMs)) : 0;
    if (!Number.isFinite(last) || older >= through) return Math.min(older, through);
    return this.#goBack(query, older, through);
  }

  async #goBack(
    { topics, last, nowMs, isWanted }: PastQuery,
    lowest: number,
    through: number,
  ): Promise<number> {
    const { table, reader, catalog } = this.#parts;
    const { unlisted } = catalog.suspects;
    let window = new Window(last);
    let states = "ids" in topics ? table.above(topics.ids, lowest) : null;
    let start = through;
    let upper = through;
    let missing = last;
    let expired = 0;
    while (missing > 0 && isWanted?.() !== false) {
      // A predicate is tried on the newest messages first, until it is cheaper to try it on every topic.
      if (states === null && "accepts" in topics && through - upper + window.width > table.size)
        states = await table.accepted(catalog.scheduler, topics.accepts, lowest);
      const newest = states === null ? upper : newestUpTo(states, upper);
      // The width that a stretch without messages led to says nothing about the messages before it.
      if (newest < upper) [upper, window] = [newest, new Window(missing)];
      if (upper <= lowest) break;
      const after = Math.max(lowest, upper - window.width);
      const query: ReadQuery = {
        topics: states === null ? topics : within(states, after, upper),
        after,
        through: upper,
        messagesMax: Math.min(PAGE_MESSAGES_MAX, 2 * (missing + expired)),
        bytesMax: PAGE_BYTES_MAX,
      };
      const page = reader.readRecent(query) ?? (await this.#reads.run("", () => reader.read(query)));
      window.adapt(query, page);
      if (page.next === upper) {
        const kept = page.messages.filter((message) => isUnexpired(message, nowMs));
        const counted = kept.slice(-missing);
        start = (counted[0]?.position ?? start + 1) - 1;
        missing -= counted.length;
        expired += page.messages.length - kept.length;
        upper = after;
        if (states !== null && missing > 0)
          window.widenTo(Math.min(missing, PAGE_MESSAGES_MAX / 2) * meanDistance(states, upper));
      }
      if (missing > 0 && catalog.scheduler.isDue()) await catalog.scheduler.nextTurn();
    }
    // The search has skipped what the table did not know of.
    catalog.suspects.assertListed(missing > 0 ? lowest : start, through, unlisted);
    return start;
  }
}

/** The number of positions that the next read covers. */
class Window {
  width: number;
  /** Where the last page that overflowed ended. A window that grew before it is there would overflow again. */
  #crowdedThrough = Number.POSITIVE_INFINITY;

  constructor(missing: number) {
    this.width = Math.min(missing, PAGE_MESSAGES_MAX);
  }

  /** Takes an estimate, unless a page has overflowed and so shown that the messages are not spread evenly. */
  widenTo(width: number): void {
    if (!Number.isFinite(this.#crowdedThrough)) this.width = Math.max(this.width, Math.ceil(width));
  }

  adapt({ after, through, messagesMax, bytesMax }: ReadQuery, { messages, next }: ReadPage): void {
    if (next < through) {
      this.width = Math.ceil((through - after) / 2);
      this.#crowdedThrough = next;
      return;
    }
    if (after > this.#crowdedThrough) return;
    const bytes = messages.reduce((sum, message) => sum + bodyBytes(message), 0);
    if (messages.length === 0) this.width *= 4;
    else if (2 * messages.length <= messagesMax && 2 * bytes < bytesMax) this.width *= 2;
  }
}

function isUnexpired({ expiresAtMs }: StoredMessage, nowMs: number): boolean {
  return expiresAtMs === 0 || expiresAtMs > nowMs;
}

/** The highest position up to `through` at which these topics may have a message; 0 for none. */
function newestUpTo(states: readonly TopicState[], through: number): number {
  let newest = 0;
  for (const { messages, firstPosition, lastPosition } of states)
    if (messages > 0 && firstPosition <= through) newest = Math.max(newest, lastPosition);
  return Math.min(newest, through);
}

/** The positions from one message of these topics to the next if they are spread evenly; too few rather than too many. */
function meanDistance(states: readonly TopicState[], through: number): number {
  let oldest = through;
  let count = 1;
  for (const { messages, firstPosition } of states) {
    if (messages === 0 || firstPosition > through) continue;
    oldest = Math.min(oldest, firstPosition);
    count += messages;
  }
  return (through - oldest) / count;
}

/** The topics that may have a message in a window. */
function within(states: readonly TopicState[], after: number, through: number): TopicSelection {
  const ids: number[] = [];
  for (const { ref, firstPosition, lastPosition } of states)
    if (firstPosition <= through && lastPosition > after) ids.push(ref.id);
  return { ids };
}
