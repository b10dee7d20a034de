/** Reads retained and stored messages for the protocol servers. */

import type { Scheduler } from "../../../common/scheduler.ts";
import { JangadaError, PAUSED } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import type { Machine } from "../../state-machine/machine.ts";
import { bodyBytes, type StoredMessage, type TopicRef } from "../../state-machine/message.ts";
import { isAlive, type RetainedChange } from "../../state-machine/topics/retained.ts";
import { topicSteps } from "../../state-machine/topics/topic-steps.ts";
import type { HistoryStartQuery, ReadableStore, ReadPage, ReadQuery } from "../../store/message-store.ts";
import { type MessagePlace, readFirstPositions } from "../../store/read-positions.ts";
import type { Expiry, TopicIndex } from "../../store/series/source.ts";
import type { SeriesStore } from "../../store/series-store.ts";
import type { FilterSet } from "../../topics/filter-set.ts";
import type { TopicBrokers } from "../../topics/registry.ts";
import { unexpiredPage } from "./unexpired-page.ts";

export interface MessageReaderOptions {
  readonly replica: { readonly machine: Machine };
  readonly store: Pick<
    ReadableStore,
    "lastPosition" | "read" | "readRecent" | "startOfHistory" | "trimmedThrough"
  >;
  /** The shortcuts for time series. On an edge, they are those of its member. */
  readonly series?: SeriesStore;
  readonly brokers: Pick<TopicBrokers, "selection" | "cachedSelection">;
  readonly scheduler: Scheduler;
  /**
   * Returns whether the member has paused replication because its disk is full. See `DiskPressure.isPaused`.
   */
  readonly isPaused?: () => boolean;
  /** Returns the current time on the cluster's replicated clock. */
  readonly nowMs: () => number;
  readonly historyBytesMax: number;
}

export interface RetainedQuery {
  readonly filters: FilterSet;
  /** The last topic name of the previous page, or `null` for the first page. */
  readonly after: string | null;
  readonly limit: number;
}

export interface RetainedPage {
  readonly messages: readonly StoredMessage[];
  readonly hasMore: boolean;
}

export interface RetainedObserver {
  readonly changed: (change: RetainedChange) => void;
  /** Called when a snapshot has replaced all retained messages. */
  replaced(): void;
}

type Scan = NonNullable<SeriesStore["scan"]>;
type HistoryRange = Pick<HistoryStartQuery, "last" | "sinceMs" | "through" | "isWanted"> &
  Partial<Pick<HistoryStartQuery, "nowMs">>;

export class MessageReader {
  readonly #options: MessageReaderOptions;
  /** The observers of the retained messages, each with the function that detaches it from the state machine. */
  readonly #observers = new Map<RetainedObserver, () => void>();

  constructor(options: MessageReaderOptions) {
    this.#options = options;
  }

  /** Tells `observer` of each change to the retained messages, until the returned function is called. */
  observeRetained(observer: RetainedObserver): () => void {
    this.#observers.set(observer, this.#options.replica.machine.retained.watch(observer.changed));
    return () => {
      this.#observers.get(observer)?.();
      this.#observers.delete(observer);
    };
  }

  /** Must be called when a snapshot has replaced the state machine. */
  restored(): void {
    for (const [observer, detach] of [...this.#observers]) {
      detach();
      this.observeRetained(observer);
      observer.replaced();
    }
  }

  /**
   * Returns the retained messages that match the filters or a single topic name, oldest first. Expired
   * messages are included only with `expiredToo`.
   */
  retained(filters: FilterSet | string, expiredToo = false): readonly StoredMessage[] {
    const { replica, nowMs } = this.#options;
    const { machine } = replica;
    // To include expired messages, query at time 0, when nothing had expired.
    const atMs = expiredToo ? 0 : nowMs();
    const wanted =
      typeof filters === "string"
        ? filters
        : (filters.exactTopic ?? filters.filters.map(({ filter }) => filter));
    if (typeof wanted !== "string") {
      const found = machine.retained.matching(wanted, atMs);
      const hasDenied = typeof filters !== "string" && filters.except.length > 0;
      return hasDenied ? found.filter(({ topic }) => !filters.excludes(topic.name)) : found;
    }
    const only = machine.retainedOf(wanted, atMs);
    return only === undefined ? [] : [only];
  }

  /**
   * Returns a page of the matching, unexpired retained messages, ordered by topic name and limited by count
   * and bytes. The page is a consistent point-in-time view even though entries are applied while it is built:
   * newer messages are omitted, and messages removed meanwhile are included.
   */
  async retainedPage(query: RetainedQuery): Promise<RetainedPage> {
    const { filters, after, limit } = query;
    const { replica, scheduler, historyBytesMax: bytesMax } = this.#options;
    const { machine } = replica;
    const { head } = machine;
    const nowMs = this.#options.nowMs();
    const found = new Map<string, StoredMessage>();
    const unwatch = machine.retained.watch(({ name, before: gone }) => {
      if (
        gone &&
        gone.position <= head &&
        name > (after ?? "") &&
        filters.matches(name) &&
        isAlive(gone, nowMs)
      )
        found.set(name, gone);
    });
    const hasCapacity = pageLimiter(limit, bytesMax);
    const range = { filters: filters.filters.map(({ filter }) => filter), prefix: "", after, limit };
    try {
      for (const step of topicSteps(machine.topics, range)) {
        const needsMore = step.every(({ name }) => {
          const message = filters.matches(name) ? machine.retainedOf(name, nowMs) : undefined;
          if (message === undefined || message.position > head) return true;
          found.set(name, message);
          return hasCapacity(message);
        });
        if (!needsMore) break;
        if (scheduler.isDue()) await scheduler.nextTurn();
        // Start again if a snapshot has replaced the state machine.
        if (replica.machine !== machine) return this.retainedPage(query);
      }
    } finally {
      unwatch();
    }
    const sorted = [...found.values()].sort((a, b) => (a.topic.name < b.topic.name ? -1 : 1));
    const messages = sorted.filter(pageLimiter(limit, bytesMax));
    return { messages, hasMore: messages.length < sorted.length };
  }

  /**
   * Returns a topic's stored messages with positions above `after` and up to `through`, oldest first. Expired
   * messages are included only with `hasExpired`. The page ends once it has `bytesMax`.
   */
  history(
    topic: TopicRef,
    after: number,
    limit: number,
    through = this.#options.store.lastPosition,
    hasExpired = false,
    bytesMax = this.#options.historyBytesMax,
  ): Promise<ReadPage> {
    const query = { topics: { ids: [topic.id] }, after, through, messagesMax: limit, bytesMax };
    return this.#page({ filters: [{ filter: topic.name, qos: 0 }], except: [] }, query, hasExpired);
  }

  /**
   * Extracts readings from a topic's stored messages in the background (see `SeriesStore.scan`). Returns
   * `null` while this member has paused replication because its disk is full.
   */
  async scan(...asked: Parameters<Scan>): ReturnType<Scan> {
    const { series, isPaused } = this.#options;
    return isPaused?.() ? null : (series?.scan?.(...asked) ?? null);
  }

  /** Returns a topic's summaries (see `SeriesStore.index`), or `null` while replication is paused. */
  async index(topicId: number): Promise<TopicIndex | null> {
    const { series, isPaused } = this.#options;
    return isPaused?.() ? null : (series?.index?.(topicId) ?? null);
  }

  /**
   * Returns when a message really expires. Scans and summaries give the expiry time as it was stored, which is
   * too late if the cluster has since found that it was down for longer than it had counted.
   */
  expiryOf(message: Expiry): number {
    return this.#options.replica.machine.missedDowntime.expiryOf(message);
  }

  /**
   * Returns the stored messages of all topics that match the filters, with positions above `after`
   * and up to `through`. Expired messages are included only with `hasExpired`.
   */
  matching(
    filters: FilterSet,
    after: number,
    limit: number,
    through: number,
    hasExpired = false,
    bytesMax = this.#options.historyBytesMax,
  ): Promise<ReadPage> {
    const topics = this.#options.brokers.selection(filters);
    return this.#page(filters, { topics, after, through, messagesMax: limit, bytesMax }, hasExpired);
  }

  /**
   * Finds where to start reading for a client that asks for past messages, such as the last 10 that match
   * `filters`. Returns the position just before those messages. Expired messages are counted only if
   * `range.nowMs` is 0.
   */
  async startOfHistory(filters: FilterSet, range: HistoryRange): Promise<number> {
    const { store, brokers, nowMs, isPaused } = this.#options;
    if (isPaused?.()) throw new JangadaError("not_ready", PAUSED);
    return store.startOfHistory({ nowMs: nowMs(), ...range, topics: brokers.selection(filters) });
  }

  /** Returns the stored message at `position` if it matches the filters, even if it has expired. */
  async matchAt(filters: FilterSet, position: number): Promise<StoredMessage | undefined> {
    const { store, brokers, historyBytesMax: bytesMax, isPaused } = this.#options;
    if (isPaused?.()) throw new JangadaError("not_ready", PAUSED);
    if (position === 0) return undefined;
    const topics = brokers.selection(filters);
    const query = { topics, after: position - 1, through: position, messagesMax: 1, bytesMax };
    return (store.readRecent(query) ?? (await store.read(query))).messages[0];
  }

  /**
   * Returns one stored message, or `null` if it has been removed. The result is synchronous if the message is
   * in memory.
   */
  at(topicId: number, position: number): StoredMessage | null | Promise<StoredMessage | null> {
    const recent = this.recentAt(topicId, position);
    if (recent !== undefined) return recent;
    return this.#options.store.read(queryAt(topicId, position)).then(({ messages }) => messages[0] ?? null);
  }

  /** Like `at`, but returns `undefined` instead of reading from disk. */
  recentAt(topicId: number, position: number): StoredMessage | null | undefined {
    const page = this.#options.store.readRecent(queryAt(topicId, position));
    return page === null ? undefined : (page.messages[0] ?? null);
  }

  /** Reads the first message of `places`, and as many others as fit into one page. A removed one is `null`. */
  firstOf(places: readonly MessagePlace[]): Promise<Map<number, StoredMessage | null>> {
    return readFirstPositions((query) => this.#options.store.read(query), places, limits.catchUpPageBytesMax);
  }

  /**
   * Checks whether retention has removed messages that a subscriber has not read. Returns the position of the
   * newest such message, or 0 if there is none.
   *
   * The subscriber reads the topics in `filters`, from position `after` up to `through`. Set `isBacklog` for
   * a persistent session that was offline. It is not owed QoS 0 messages, so their removal need not be
   * reported.
   */
  trimmedThrough(filters: FilterSet, after: number, through?: number, isBacklog?: boolean): number {
    const { store, brokers } = this.#options;
    return Math.max(
      this.#endedThrough(filters, after),
      store.trimmedThrough(brokers.cachedSelection(filters), after, through, isBacklog),
    );
  }

  async #page(
    filters: Pick<FilterSet, "filters" | "except">,
    query: ReadQuery,
    hasExpired = false,
  ): Promise<ReadPage> {
    const { store, nowMs, isPaused } = this.#options;
    if (isPaused?.()) throw new JangadaError("not_ready", PAUSED);
    const page = await unexpiredPage(store, query, hasExpired ? () => 0 : nowMs);
    // Report the newest message that retention removed before the caller could read it. Also check the topics
    // that no longer exist, since a topic may be removed automatically once retention has emptied it.
    const trimmedThrough = Math.max(page.trimmedThrough, this.#endedThrough(filters, query.after));
    return { ...page, trimmedThrough };
  }

  /**
   * Checks whether a subscriber to `filters`, which has read up to position `after`, missed messages of
   * topics that no longer exist. A topic may be removed automatically once retention has emptied it. Returns
   * the position of the newest missed message, or 0 if there is none.
   */
  #endedThrough({ filters, except }: Pick<FilterSet, "filters" | "except">, after: number): number {
    const { machine } = this.#options.replica;
    if (after >= machine.pastTopics.positionMax) return 0;
    const through = machine.pastThrough(
      filters.map(({ filter }) => filter),
      except,
    );
    return through > after ? through : 0;
  }
}

/**
 * Returns a function that counts a message against a page's limits, and returns false once the page is full.
 */
function pageLimiter(messagesLeft: number, bytesLeft: number): (message: StoredMessage) => boolean {
  return (message) => {
    if (messagesLeft === 0 || bytesLeft <= 0) return false;
    messagesLeft -= 1;
    bytesLeft -= bodyBytes(message);
    return true;
  };
}

function queryAt(topicId: number, position: number): ReadQuery {
  return { topics: { ids: [topicId] }, after: position - 1, through: position, messagesMax: 1, bytesMax: 1 };
}
