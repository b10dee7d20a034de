/**
 * Finds a topic's stored messages by the time of their readings, which need not be the order of storage. It
 * remembers the earliest and latest time of each page of messages, so a long import reads each page once
 * instead of once per request.
 */
import { LRUCache } from "lru-cache";
import { systemScheduler } from "../../../../common/scheduler.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { NodeBroker, TopicView } from "../../../replica/broker.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import { LocalTime } from "../../../store/series/local-time.ts";
import { ownTimeOf } from "../../../store/series/readings.ts";

/** A range of times in milliseconds since 1970. Both ends are inclusive. */
interface TimeSpan {
  readonly fromMs: number;
  readonly toMs: number;
}

/** The times of a topic's messages that have a position above `after` and up to `through`. */
interface IndexedPage extends TimeSpan {
  readonly after: number;
  readonly through: number;
}

type Visit = (message: StoredMessage, timeMs: number) => void;

/** The number of pages remembered for all topics together, which take about 10 MiB. */
const PAGES_MAX = 100_000;
const ANY_TIME: TimeSpan = { fromMs: 0, toMs: Number.POSITIVE_INFINITY };
const UTC = new LocalTime(null);

/** Searches the messages of topics by time. Calls for the same topic must not overlap. */
export class TimeIndex {
  readonly #broker: Pick<NodeBroker, "messages" | "state">;
  /** The pages of each topic, by topic id. They are contiguous, and start at position 0. */
  readonly #pages = new LRUCache<number, readonly IndexedPage[]>({
    maxSize: PAGES_MAX,
    sizeCalculation: (pages) => pages.length + 1,
  });

  constructor(broker: Pick<NodeBroker, "messages" | "state">) {
    this.#broker = broker;
  }

  /** Calls `visit` for each unexpired message within `span`, up to the position `topic.newestPosition`. */
  async each(topic: TopicView, { fromMs, toMs }: TimeSpan, visit: Visit): Promise<void> {
    const visitWithin: Visit = (message, timeMs) => {
      if (timeMs >= fromMs && timeMs <= toMs) visit(message, timeMs);
    };
    const known = this.#pages.get(topic.id) ?? (await this.#summarized(topic));
    const rest = { ...ANY_TIME, after: known.at(-1)?.through ?? 0, through: topic.newestPosition };
    const pages: IndexedPage[] = [];
    for (const page of known.concat(rest)) {
      if (page.fromMs > toMs || page.toMs < fromMs) pages.push(page);
      else for (const part of await this.#read(topic, page, visitWithin)) pages.push(part);
    }
    this.#pages.set(topic.id, pages);
  }

  /** Records messages that were just stored, so that the next search need not read them. */
  appended(topicId: number, page: IndexedPage): void {
    const known = this.#pages.get(topicId) ?? [];
    if ((known.at(-1)?.through ?? 0) === page.after) this.#pages.set(topicId, known.concat(page));
  }

  /** Builds a topic's initial index from its summary files, so that a restart does not cost a full scan. */
  async #summarized({ id, newestPosition }: TopicView): Promise<IndexedPage[]> {
    const index = await this.#broker.messages.index(id);
    const pages: IndexedPage[] = [];
    for (const { after, through, ownTimes } of index?.summaries ?? []) {
      const end = pages.at(-1)?.through ?? 0;
      if (ownTimes === null || after < end || through > newestPosition) continue;
      pages.push({ ...ANY_TIME, after: end, through: after }, { ...ownTimes, after, through });
    }
    return pages;
  }

  /** Visits the messages of a page, and returns it as smaller pages with their exact times. */
  async #read(
    topic: TopicView,
    { after: start, through: end }: IndexedPage,
    visit: Visit,
  ): Promise<IndexedPage[]> {
    const pages: IndexedPage[] = [];
    for (let after = start; after < end;) {
      const { messages, next } = await this.#broker.messages.history(
        topic,
        after,
        limits.historyLimitMax,
        end,
      );
      let fromMs = Number.POSITIVE_INFINITY;
      let toMs = 0;
      await systemScheduler.each(messages, (message) => {
        const timeMs = this.#timeOf(message);
        if (timeMs === null) return;
        fromMs = Math.min(fromMs, timeMs);
        toMs = Math.max(toMs, timeMs);
        visit(message, timeMs);
      });
      pages.push({ after, through: next, fromMs, toMs });
      after = next;
    }
    return pages;
  }

  /** Returns the time at which a series shows a message, or `null` if its `jangada-time` is invalid. */
  #timeOf(message: StoredMessage): number | null {
    const storedMs = this.#broker.state.calendar.dateOf(message.timestampMs);
    const written = ownTimeOf(message, null);
    return written === null ? storedMs : UTC.read(written, storedMs);
  }
}
