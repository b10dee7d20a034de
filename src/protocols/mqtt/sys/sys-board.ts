/**
 * Serves a node's `$SYS` messages at QoS 0, without replicating or storing them. A new subscriber receives
 * all matching values as retained messages, and then the changed values at each interval. Payloads are
 * computed only while there is a subscriber.
 */

import type { Cancel, Clock } from "../../../base/runtime/clock.ts";
import type { SubscriptionOptions } from "../../../state-machine/command.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import { createMessage, transientMessage } from "../../../state-machine/message.ts";
import { FilterSet } from "../../../topics/filter-set.ts";

/**
 * A receiver of `$SYS` messages. `isRetained` is true for the messages that are sent in response to a
 * SUBSCRIBE.
 */
export interface SysWatcher {
  announce(messages: readonly StoredMessage[], filters: FilterSet, isRetained: boolean): void;
}

/** The `$SYS` values, as pairs of topic name and payload. */
export type SysTopics = readonly (readonly [string, string])[];

export interface SysBoardOptions {
  /** The interval between updates of the `$SYS` topics, or 0 to disable them. */
  readonly intervalMs: number;
  /** Samples the broker's statistics. Called at every interval, even without subscribers. */
  readonly sample: () => void;
  /**
   * Returns the current `$SYS` values. If another process has to be queried, it returns a promise that never
   * rejects.
   */
  readonly topics: () => SysTopics | Promise<SysTopics>;
  readonly clock: Clock;
}

/**
 * Returns whether a subscription receives `$SYS` messages. A shared subscription never does, because these
 * messages are not in the replicated stream.
 */
export function isSysFilter({ filter, share }: Pick<SubscriptionOptions, "filter" | "share">): boolean {
  return share === "" && filter.startsWith("$SYS/");
}

function textOf({ payload }: StoredMessage): string {
  return Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength).toString();
}

function messageOf(topic: string, text: string, timestampMs: number): StoredMessage {
  const message = createMessage({ payload: Buffer.from(text), qos: 0, retain: true });
  return transientMessage(topic, timestampMs, message);
}

export class SysBoard {
  readonly #options: SysBoardOptions;
  readonly #watchers = new Map<SysWatcher, FilterSet>();
  readonly #board = new Map<string, StoredMessage>();
  #cancel: Cancel | null = null;
  /** The pending load of the initial `$SYS` values, or `null` if none is in progress. */
  #filling: Promise<void> | null = null;

  constructor(options: SysBoardOptions) {
    this.#options = options;
  }

  start(): void {
    const { clock, intervalMs } = this.#options;
    if (intervalMs > 0) this.#cancel = clock.every(intervalMs, () => this.#tick());
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = null;
  }

  /**
   * Sets the `$SYS` topic filters of one subscriber, `watcher`. The current values of the topics that match
   * `wanted` are sent to it as retained messages.
   */
  watch(
    watcher: SysWatcher,
    filters: readonly SubscriptionOptions[],
    wanted: readonly SubscriptionOptions[],
  ): void {
    if (this.#options.intervalMs === 0) return;
    // Reload the `$SYS` values for the first subscriber, because they are not updated while nobody
    // subscribes.
    if (this.#watchers.size === 0 && this.#filling === null) this.#fill();
    if (filters.length === 0) this.#watchers.delete(watcher);
    else this.#watchers.set(watcher, new FilterSet(filters));
    if (wanted.length === 0) return;
    const announce = (): void => watcher.announce([...this.#board.values()], new FilterSet(wanted), true);
    if (this.#filling === null) announce();
    else
      void this.#filling.then(() => {
        // Check the filters again, because the client may have disconnected or unsubscribed while the values
        // were loading.
        const standing = this.#watchers.get(watcher);
        const messages = [...this.#board.values()].filter(({ topic }) => standing?.matches(topic.name));
        if (messages.length > 0) watcher.announce(messages, new FilterSet(wanted), true);
      });
  }

  leave(watcher: SysWatcher): void {
    this.#watchers.delete(watcher);
  }

  isWatching(watcher: SysWatcher): boolean {
    return this.#watchers.has(watcher);
  }

  #tick(): void {
    this.#options.sample();
    if (this.#watchers.size === 0 || this.#filling !== null) return;
    const topics = this.#options.topics();
    if (topics instanceof Promise) void topics.then((given) => this.#tell(this.#update(given)));
    else this.#tell(this.#update(topics));
  }

  #fill(): void {
    const topics = this.#options.topics();
    this.#board.clear();
    if (!(topics instanceof Promise)) this.#update(topics);
    else
      this.#filling = topics.then((given) => {
        this.#update(given);
        this.#filling = null;
      });
  }

  #tell(changed: readonly StoredMessage[]): void {
    for (const watcher of this.#watchers.keys()) {
      this.#options.clock.scheduler.run(() => {
        const filters = this.#watchers.get(watcher);
        if (filters !== undefined) watcher.announce(changed, filters, false);
      }, "$SYS");
    }
  }

  /** Stores the new `$SYS` values, and returns a message for each value that changed. */
  #update(topics: SysTopics): readonly StoredMessage[] {
    const timestampMs = this.#options.clock.nowMs();
    const changed: StoredMessage[] = [];
    for (const [topic, text] of topics) {
      const before = this.#board.get(topic);
      if (before !== undefined && textOf(before) === text) continue;
      const message = messageOf(topic, text, timestampMs);
      this.#board.set(topic, message);
      changed.push(message);
    }
    return changed;
  }
}
