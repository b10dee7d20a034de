/** Reads retained and stored messages for the protocol servers. */

import type { Scheduler } from "../../common/scheduler.js";
import { JangadaError, PAUSED } from "../base/errors.js";
import { stemsOf } from "../base/topic-names/topic-name.js";
import type { StoredMessage, TopicRef } from "../state-machine/effects.js";
import { bodyBytes } from "../state-machine/effects.js";
import type { Machine } from "../state-machine/machine.js";
import { isAlive } from "../state-machine/topics/retained.js";
import type { MessageStore, PastQuery, ReadPage, ReadQuery } from "../store/message-store.js";
import type { FilterSet } from "../topics/filter-set.js";
import type { TopicBrokers } from "../topics/registry.js";
import { unexpiredPage } from "./unexpired-page.js";

export interface MessageReaderOptions {
  readonly replica: { readonly machine: Machine };
  readonly store: Pick<
    MessageStore,
    "lastPosition" | "read" | "readRecent" | "scan" | "startOfPast" | "trimmedThrough"
  >;
  readonly brokers: Pick<TopicBrokers, "selection">;
  readonly scheduler: Scheduler;
  /** See `DiskPressure.isPaused`. */
  readonly isPaused?: () => boolean;
  /** The log's time. */
  readonly nowMs: () => number;
  readonly historyBytesMax: number;
}

export interface RetainedQuery {
  readonly filters: FilterSet;
  /** The last name of the page before. */
  readonly after: string | null;
  readonly limit: number;
}

export interface RetainedPage {
  readonly messages: readonly StoredMessage[];
  readonly hasMore: boolean;
}

type Scan = NonNullable<MessageStore["scan"]>;
type Past = Pick<PastQuery, "last" | "sinceMs" | "through" | "isWanted"> & Partial<Pick<PastQuery, "nowMs">>;

const TOPICS_PER_STEP = 256;

export class MessageReader {
  readonly #options: MessageReaderOptions;

  constructor(options: MessageReaderOptions) {
    this.#options = options;
  }

  /** The retained messages of filters or of one topic, oldest first; expired ones left out, unless they are asked for. */
  retained(filters: FilterSet | string, expiredToo = false): readonly StoredMessage[] {
    const { replica, nowMs } = this.#options;
    const { machine } = replica;
    // At the beginning of time nothing has expired.
    const atMs = expiredToo ? 0 : nowMs();
    const wanted =
      typeof filters === "string"
        ? filters
        : (filters.exactTopic ?? filters.filters.map(({ filter }) => filter));
    if (typeof wanted !== "string") return machine.retained.matching(wanted, atMs);
    const only = machine.retainedOf(wanted, atMs);
    return only === undefined ? [] : [only];
  }

  /**
   * The unexpired retained messages that match, by the names of their topics. A page is bounded in bytes too. It shows one moment,
   * although entries are applied while it is collected: newer messages are left out, and those that go meanwhile are kept.
   */
  async retainedPage(query: RetainedQuery): Promise<RetainedPage> {
    const { filters, after, limit } = query;
    const { replica, scheduler, historyBytesMax: bytesMax } = this.#options;
    const { machine } = replica;
    const { head } = machine;
    const nowMs = this.#options.nowMs();
    const found = new Map<string, StoredMessage>();
    const unwatch = machine.retained.watch((gone) => {
      const { name } = gone.topic;
      if (gone.position <= head && name > (after ?? "") && filters.matches(name) && isAlive(gone, nowMs))
        found.set(name, gone);
    });
    const hasRoom = pageRoom(limit, bytesMax);
    try {
      for (const step of topicSteps(machine, query)) {
        const needsMore = step.every(({ name }) => {
          const message = filters.matches(name) ? machine.retainedOf(name, nowMs) : undefined;
          if (message === undefined || message.position > head) return true;
          found.set(name, message);
          return hasRoom(message);
        });
        if (!needsMore) break;
        if (scheduler.isDue()) await scheduler.nextTurn();
        // A snapshot has replaced the machine.
        if (replica.machine !== machine) return this.retainedPage(query);
      }
    } finally {
      unwatch();
    }
    const sorted = [...found.values()].sort((a, b) => (a.topic.name < b.topic.name ? -1 : 1));
    const messages = sorted.filter(pageRoom(limit, bytesMax));
    return { messages, hasMore: messages.length < sorted.length };
  }

  /** Kept messages of a topic after a position and up to `through` (the newest), oldest first; expired ones only on request. */
  history(
    topic: TopicRef,
    after: number,
    limit: number,
    through = this.#options.store.lastPosition,
    hasExpired = false,
  ): Promise<ReadPage> {
    const query = { topics: { ids: [topic.id] }, after, through, messagesMax: limit };
    return this.#page([topic.name], query, hasExpired);
  }

  /** See `MessageStore.scan`. */
  async scan(...asked: Parameters<Scan>): ReturnType<Scan> {
    const { store, isPaused } = this.#options;
    return isPaused?.() ? [] : (store.scan?.(...asked) ?? []);
  }

  /** As `history`, for the topics that match. */
  matching(filters: FilterSet, after: number, limit: number, through: number): Promise<ReadPage> {
    const topics = this.#options.brokers.selection(filters);
    const names = filters.filters.map(({ filter }) => filter);
    return this.#page(names, { topics, after, through, messagesMax: limit });
  }

  /** The position after which the messages that are asked for follow. With a `nowMs` of 0, expired ones count too. */
  async startOfPast(filters: FilterSet, past: Past): Promise<number> {
    const { store, brokers, nowMs, isPaused } = this.#options;
    if (isPaused?.()) throw new JangadaError("not_ready", PAUSED);
    return store.startOfPast({ nowMs: nowMs(), ...past, topics: brokers.selection(filters) });
  }

  /** The kept message at a position if the filters match it, even when it has expired. */
  async matchAt(filters: FilterSet, position: number): Promise<StoredMessage | undefined> {
    const { store, brokers, historyBytesMax: bytesMax, isPaused } = this.#options;
    if (isPaused?.()) throw new JangadaError("not_ready", PAUSED);
    if (position === 0) return undefined;
    const topics = brokers.selection(filters);
    const query = { topics, after: position - 1, through: position, messagesMax: 1, bytesMax };
    return (store.readRecent(query) ?? (await store.read(query))).messages[0];
  }

  /** One kept message; `null` when it is gone. Without a promise when memory has it. */
  at(topicId: number, position: number): StoredMessage | null | Promise<StoredMessage | null> {
    const query = {
      topics: { ids: [topicId] },
      after: position - 1,
      through: position,
      messagesMax: 1,
      bytesMax: 1,
    };
    const page = this.#options.store.readRecent(query);
    if (page !== null) return page.messages[0] ?? null;
    return this.#options.store.read(query).then(({ messages }) => messages[0] ?? null);
  }

  /**
   * The highest position above `after` that this node's retention removed from the matching topics; 0 if a session at
   * `after` has lost nothing. See `ReadQuery` for `isBacklog`.
   */
  trimmedThrough(filters: FilterSet, after: number, through?: number, isBacklog?: boolean): number {
    const { store, brokers } = this.#options;
    const names = filters.filters.map(({ filter }) => filter);
    return Math.max(
      this.#endedThrough(names, after),
      store.trimmedThrough(brokers.selection(filters), after, through, isBacklog),
    );
  }

  async #page(
    filters: readonly string[],
    query: Omit<ReadQuery, "bytesMax">,
    hasExpired = false,
  ): Promise<ReadPage> {
    const { store, historyBytesMax, nowMs, isPaused } = this.#options;
    if (isPaused?.()) throw new JangadaError("not_ready", PAUSED);
    const page = await unexpiredPage(
      store,
      { ...query, bytesMax: historyBytesMax },
      hasExpired ? () => 0 : nowMs,
    );
    // Includes messages from before a topic ended and was created again.
    const trimmedThrough = Math.max(page.trimmedThrough, this.#endedThrough(filters, query.after));
    return { ...page, trimmedThrough };
  }

  /** The highest position above `after` that retention took of topics that ended; 0 for none. */
  #endedThrough(filters: readonly string[], after: number): number {
    const through = this.#options.replica.machine.pastThrough(filters);
    return through > after ? through : 0;
  }
}

/** The topics that can match, which begin as a filter does, in the order of their names. */
function* topicSteps(
  { topics }: Machine,
  { filters, after }: RetainedQuery,
): Iterable<readonly { name: string }[]> {
  const names = filters.filters.map(({ filter }) => filter);
  for (const stem of stemsOf(names, "")) {
    for (let last: string | null | undefined = after; last !== undefined; ) {
      const step = topics.page(stem, last, TOPICS_PER_STEP);
      yield step;
      last = step.at(TOPICS_PER_STEP - 1)?.name;
    }
  }
}

/** Returns a function that counts a message into a page, or returns false if the page is full. */
function pageRoom(messagesLeft: number, bytesLeft: number): (message: StoredMessage) => boolean {
  return (message) => {
    if (messagesLeft === 0 || bytesLeft <= 0) return false;
    messagesLeft -= 1;
    bytesLeft -= bodyBytes(message);
    return true;
  };
}
