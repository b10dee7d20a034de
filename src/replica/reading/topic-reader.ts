/** Combines the replicated topic metadata with this node's storage statistics for each topic. */

import type { Scheduler } from "../../../common/scheduler.ts";
import { candidatesFor } from "../../base/topic-names/filter-candidates.ts";
import type { Retention } from "../../state-machine/command.ts";
import type { Machine, Topic } from "../../state-machine/machine.ts";
import type { TopicRef } from "../../state-machine/message.ts";
import { type TopicRange, topicSteps } from "../../state-machine/topics/topic-steps.ts";
import type { ReadableStore } from "../../store/message-store.ts";

/** A topic as GET /topics shows it. */
export interface TopicView extends TopicRef {
  readonly createdAtMs: number;
  /** The retention settings given for this topic. `RetentionControl.of` returns the effective settings. */
  readonly retention: Retention;
  /**
   * The number of messages currently stored; `bytes` is the size of their payloads. An edge does not know
   * either, and reports 0.
   */
  readonly messages: number;
  readonly bytes: number;
  /** The number that the topic's next message will get. Each topic numbers its own messages consecutively. */
  readonly nextOffset: number;
  /** Position of the newest message ever appended, 0 for none. */
  readonly newestPosition: number;
}

/** An entry in the list of all topics. It is a live object, so `nextOffset` stays up to date. */
export type ListedTopic = Pick<TopicView, "name" | "nextOffset">;

/**
 * The statistics published under `$SYS`. The stored message and byte counts are local to this node; the rest
 * comes from the replicated state.
 */
export interface NodeStatistics {
  /** The number of sessions whose clients are not connected. */
  readonly sessionsOffline: number;
  /**
   * The number of subscriptions in the MQTT sessions that the cluster replicates. The next field,
   * `sharedSubscriptions`, counts each `$share/name/filter` once, however many clients subscribe to it.
   */
  readonly subscriptions: number;
  readonly sharedSubscriptions: number;
  readonly retainedMessages: number;
  readonly storedMessages: number;
  readonly storedBytes: number;
}

export interface TopicReaderOptions {
  readonly replica: { readonly machine: Machine };
  readonly store: Pick<ReadableStore, "stats">;
  readonly scheduler: Scheduler;
}

/**
 * The number of topic names sorted before yielding to the event loop. Sorting this many takes a few
 * milliseconds.
 */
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

  /** Returns up to `limit` topics whose names start with `prefix` and sort after `after`, ordered by name. */
  page(prefix: string, after: string | null, limit: number): readonly TopicView[] {
    return this.#options.replica.machine.topics.page(prefix, after, limit).map((topic) => this.#view(topic));
  }

  /** Returns the topics that match a filter with a `+`, or `null`. See `LevelIndex.matching`. */
  matching(filter: string, looksMax: number): readonly TopicRef[] | null {
    return this.#options.replica.machine.topics.matching(filter, looksMax);
  }

  /** Yields the topics that may match some filters, in batches ordered by name. See `topicSteps`. */
  steps(range: TopicRange): Iterable<readonly TopicRef[]> {
    return topicSteps(this.#options.replica.machine.topics, range);
  }

  /**
   * Returns all topics, ordered by name. The array is never modified, and the same array is returned until a
   * topic is created or deleted.
   */
  async inOrder(): Promise<readonly ListedTopic[]> {
    for (;;) {
      const topics = this.#options.replica.machine.topics.inOrder(TOPICS_SORTED_PER_TURN);
      if (topics !== null) return topics;
      await this.#options.scheduler.nextTurn();
    }
  }

  /** Returns the number of messages ever published to the topics whose names start with `prefix`. */
  publishedUnder(prefix: string): number {
    return this.#options.replica.machine.topics.publishedUnder(prefix);
  }

  /** Returns topics in name order that include all matches of a filter, and few others. */
  async candidatesFor(filter: string): Promise<readonly ListedTopic[]> {
    return candidatesFor(filter, await this.inOrder(), this);
  }

  /** Computes the statistics for `$SYS`. This iterates over all topics. */
  statistics(): NodeStatistics {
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
      sharedSubscriptions: shares.size,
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
