/** Joins the topics of the state with what this node stores of them. */

import type { Scheduler } from "../../common/scheduler.js";
import type { Retention } from "../state-machine/command.js";
import type { TopicRef } from "../state-machine/effects.js";
import type { Machine, Topic } from "../state-machine/machine.js";
import type { MessageStore } from "../store/message-store.js";

/** A topic as GET /topics shows it. */
export interface TopicView extends TopicRef {
  readonly createdAtMs: number;
  /** The topic's own settings; `RetentionControl.of` gives those in force. */
  readonly retention: Retention;
  /** Messages and payload bytes that are kept now. An edge does not know them, and says 0. */
  readonly messages: number;
  readonly bytes: number;
  /** Offset that the next message gets. */
  readonly nextOffset: number;
  /** Position of the newest message ever appended, 0 for none. */
  readonly newestPosition: number;
}

/** A topic in the list of all. `nextOffset` stays current. */
export type ListedTopic = Pick<TopicView, "name" | "nextOffset">;

/** Counts for `$SYS`. Stored messages and bytes are this node's, the rest is replicated. */
export interface NodeFigures {
  /** Sessions whose clients are not connected. */
  readonly sessionsOffline: number;
  /** Subscriptions in replicated sessions, and shared subscriptions by name and filter. */
  readonly subscriptions: number;
  readonly shares: number;
  readonly retainedMessages: number;
  readonly storedMessages: number;
  readonly storedBytes: number;
}

export interface TopicReaderOptions {
  readonly replica: { readonly machine: Machine };
  readonly store: Pick<MessageStore, "stats">;
  readonly scheduler: Scheduler;
}

/** Sorting so many names takes a few milliseconds. */
const TOPICS_SORTED_PER_TURN = 5_000;

export class TopicReader {
  readonly #options: TopicReaderOptions;

  constructor(options: TopicReaderOptions) {
    this.#options = options;
  }

  get(name: string): TopicView | undefined {
    const topic = this.#options.replica.machine.topics.byName(name);
    return topic && this.#view(topic);
  }

  /** Topics whose name starts with `prefix`, ordered by name, after the name `after`, `limit` at most. */
  page(prefix: string, after: string | null, limit: number): readonly TopicView[] {
    return this.#options.replica.machine.topics.page(prefix, after, limit).map((topic) => this.#view(topic));
  }

  /** All topics, ordered by name. The array never changes, and is the same one until a topic is created or deleted. */
  async inOrder(): Promise<readonly ListedTopic[]> {
    for (;;) {
      const topics = this.#options.replica.machine.topics.inOrder(TOPICS_SORTED_PER_TURN);
      if (topics !== null) return topics;
      await this.#options.scheduler.nextTurn();
    }
  }

  /** Walks all topics. */
  figures(): NodeFigures {
    const { topics, sessions, shares, retained } = this.#options.replica.machine;
    let storedMessages = 0;
    let storedBytes = 0;
    for (const { id } of topics.all()) {
      const { messages, bytes } = this.#options.store.stats(id);
      storedMessages += messages;
      storedBytes += bytes;
    }
    return {
      sessionsOffline: sessions.size - sessions.connected,
      subscriptions: sessions.subscriptions,
      shares: shares.size,
      retainedMessages: retained.count,
      storedMessages,
      storedBytes,
    };
  }

  #view({ id, name, createdAtMs, retention, nextOffset, newestPosition }: Topic): TopicView {
    const { messages, bytes } = this.#options.store.stats(id);
    return { id, name, createdAtMs, retention, messages, bytes, nextOffset, newestPosition };
  }
}
