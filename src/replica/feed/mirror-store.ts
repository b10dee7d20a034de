/**
 * The message store of an edge server, which keeps nothing on disk. Recent messages are in memory, and older
 * ones are fetched from the Raft member to which it is connected.
 */

import type { CallParams } from "../../../cluster/transport/transport.ts";
import { FairQueue } from "../../../common/fair-queue.ts";
import { assertInvariant } from "../../base/errors.ts";
import { isCacheable } from "../../base/topic-names/topic-name.ts";
import type { Machine } from "../../state-machine/machine.ts";
import type { StoredMessage, TopicRef } from "../../state-machine/message.ts";
import type {
  HistoryStartQuery,
  ReadPage,
  ReadQuery,
  TopicSelection,
  TopicStats,
} from "../../store/message-store.ts";
import type { BacklogFloor } from "../../store/messages/format/trims.ts";
import { RecentMessages } from "../../store/messages/memory/recent-messages.ts";
import { TopicTable } from "../../store/messages/memory/topic-table.ts";
import { RecentReader } from "../../store/messages/reading/recent-reader.ts";
import type { LinkResponse } from "./link.ts";
import { decodeFeedPage, type SentTopics } from "./protocol.ts";

export interface MirrorStoreOptions {
  /**
   * Returns the current state machine. This is a getter because reloading the state replaces the instance.
   */
  readonly machine: () => Machine;
  /** Sends an RPC to the Raft member to which this edge server is connected, with retries. */
  readonly ask: (method: string, params: CallParams) => Promise<LinkResponse>;
  readonly recentBytesMax: number;
}

interface InMemory {
  readonly recent: RecentMessages;
  /**
   * For each topic, the number of messages that this edge server has received since it last loaded a
   * snapshot. The table also records which messages the Raft member has reported as deleted by retention.
   */
  readonly table: TopicTable;
  readonly reader: RecentReader;
}

/**
 * The maximum number of concurrent requests with which an edge server fetches stored messages from a Raft
 * member. It bounds the responses that the member has to buffer.
 */
const READS_AT_ONCE_MAX = 16;
/**
 * The maximum number of concurrent history searches. They have their own queue because they can be slow, and
 * must not block subscribers that are catching up.
 */
const SEARCHES_AT_ONCE_MAX = 4;
const UNKNOWN: TopicStats = { messages: 0, bytes: 0, firstPosition: 0 };

export class MirrorStore {
  readonly #options: MirrorStoreOptions;
  readonly #calls = { read: new FairQueue(READS_AT_ONCE_MAX), past: new FairQueue(SEARCHES_AT_ONCE_MAX) };
  /**
   * The latest error of each kind of RPC to the Raft member: fetching messages ("read"), and finding where a
   * replay starts ("past"). Calls that were queued behind the failed one fail with the same error.
   */
  readonly #failures: Partial<Record<"read" | "past", { readonly error: unknown }>> = {};
  #inMemory: InMemory;

  constructor(options: MirrorStoreOptions) {
    this.#options = options;
    this.#inMemory = this.#emptyAt(0);
  }

  /**
   * Empties the message cache after the edge server has loaded a snapshot. `head` is the stream position of
   * the newest message at the time of that snapshot.
   */
  reset(head: number): void {
    this.#inMemory = this.#emptyAt(head);
  }

  append(messages: readonly StoredMessage[]): void {
    const { recent, table } = this.#inMemory;
    recent.append(messages);
    table.countThrough(recent, recent.lastPosition);
    recent.evict(recent.lastPosition);
  }

  forget(topicId: number): void {
    this.#inMemory.table.forget(topicId);
  }

  /**
   * Hides the cached messages that retention has deleted on the connected Raft member. `floors` is a flat
   * list of pairs: a topic id, then that topic's newest deleted position. `backlogFloors` lists the topics in
   * which sessions have lost less than that.
   */
  trim(floors: Float64Array, backlogFloors: readonly BacklogFloor[] = []): void {
    this.#inMemory.table.restoreFloors(floors, this.lastPosition, backlogFloors);
  }

  get lastPosition(): number {
    return this.#inMemory.recent.lastPosition;
  }

  readRecent(query: ReadQuery): ReadPage | null {
    const { recent, reader } = this.#inMemory;
    const { topics, after } = query;
    if (after + 1 >= recent.firstPosition) {
      const page = reader.read(query);
      if (page?.messages.some(({ topic }) => !isCacheable(topic))) return null;
      // Detect a cache read that found nothing because retention has deleted the messages. Such a result may
      // be outdated: this edge server can hear of a deletion before it receives the newer message that caused
      // it. The read should then go to the Raft member instead.
      const isAllTrimmed = page?.messages.length === 0 && page.trimmedThrough > 0;
      return isAllTrimmed && page.next === recent.lastPosition ? null : page;
    }
    // The read starts before the oldest cached message, so this edge server would normally ask its Raft
    // member. But if nothing was published to these topics after the start position, `after`, the result is
    // known to be empty. That saves many RPCs when devices reconnect after a long time.
    const machine = this.#options.machine();
    if (!("ids" in topics) || topics.ids.some((id) => (machine.topics.byId(id)?.newestPosition ?? 0) > after))
      return null;
    return {
      messages: [],
      next: Math.max(after, Math.min(query.through, this.lastPosition)),
      trimmedThrough: 0,
    };
  }

  /**
   * Reads a page of messages from this edge server's cache, or else from the Raft member to which it is
   * connected. Rejects with `not_ready` if no member responds in time.
   */
  async read(query: ReadQuery): Promise<ReadPage> {
    const page = this.readRecent(query);
    if (page !== null) return page;
    const { params, bytes } = await this.#ask("read", query, {
      after: query.after,
      messagesMax: finite(query.messagesMax),
      bytesMax: finite(query.bytesMax),
      // `isBacklog` marks a read of what a session missed while offline. Such a session gets no QoS 0
      // messages, so the Raft member may leave them out.
      ...(query.isBacklog && { isBacklog: true }),
    });
    const messages = decodeFeedPage(bytes, this.#resolve);
    return {
      messages,
      next: Number(params["next"]),
      trimmedThrough: Number(params["trimmedThrough"]),
      ...(query.isBacklog && { skipped: Number(params["skipped"] ?? 0) }),
    };
  }

  async startOfHistory(query: HistoryStartQuery): Promise<number> {
    const { last, sinceMs, nowMs } = query;
    const { params } = await this.#ask("past", query, {
      last: finite(last),
      sinceMs: finite(sinceMs),
      nowMs,
    });
    return Number(params["start"]);
  }

  pageBytes({ bytesMax }: ReadQuery): number {
    return bytesMax;
  }

  stats(): TopicStats {
    return UNKNOWN;
  }

  trimmedThrough(topics: TopicSelection, after = 0, _through?: number, isBacklog = false): number {
    return this.#inMemory.table.trimmedThrough(topics, after, isBacklog);
  }

  readonly #resolve = (topicId: number): TopicRef | undefined =>
    this.#options.machine().topics.byId(topicId)?.ref;

  #emptyAt(head: number): InMemory {
    const recent = new RecentMessages(this.#options.recentBytesMax, head);
    const table = new TopicTable(this.#resolve, head);
    return { recent, table, reader: new RecentReader(table, recent) };
  }

  #ask(
    method: "read" | "past",
    query: ReadQuery | HistoryStartQuery,
    more: CallParams,
  ): Promise<LinkResponse> {
    // The Raft member may be ahead of this edge server. Ask only for messages whose log entries are applied
    // here, so that subscribers never get ahead of the local state.
    const params = {
      ...more,
      topics: sent(query.topics),
      through: Math.min(query.through, this.lastPosition),
    };
    const before = this.#failures[method];
    return this.#calls[method].run("", async () => {
      // If an earlier RPC failed while this one was queued, fail with the same error. That RPC already waited
      // a long time for a reachable Raft member, and each queued one would repeat the wait.
      const failure = this.#failures[method];
      if (failure !== before) throw failure?.error;
      // Skip the RPC if it is a history search that was cancelled while it was queued. Nobody uses the
      // result, so return an arbitrary start position.
      const isGivenUp = "isWanted" in query && query.isWanted?.() === false;
      return isGivenUp
        ? { params: { start: params.through }, bytes: new Uint8Array() }
        : this.#options.ask(method, params).catch((error: unknown) => {
            this.#failures[method] = { error };
            throw error;
          });
    });
  }
}

function sent(topics: TopicSelection): SentTopics {
  if ("ids" in topics) return topics;
  assertInvariant(topics.filters !== undefined, "a selection that crosses a link has its filters");
  const { filters, except = [] } = topics;
  return except.length === 0 ? { filters } : { filters, except };
}

/** Clamps a number to the safe integer range, because JSON cannot represent `Infinity`. */
function finite(number: number): number {
  return Math.max(Number.MIN_SAFE_INTEGER, Math.min(number, Number.MAX_SAFE_INTEGER));
}
