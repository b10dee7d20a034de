/**
 * Serves a node's `$SYS` messages at QoS 0, without replicating or storing them: all matching ones as retained at SUBSCRIBE, then the changed
 * ones at each interval. Payloads are computed only while a client subscribes.
 */

import type { Cancel, Clock } from "../../../base/runtime/clock.js";
import { NO_PROPERTIES, type SubscriptionOptions } from "../../../state-machine/command.js";
import type { StoredMessage } from "../../../state-machine/effects.js";
import { FilterSet } from "../../../topics/filter-set.js";

/** A subscriber's delivery. `isRetained` is true for the messages that answer a SUBSCRIBE. */
export interface SysWatcher {
  announce(messages: readonly StoredMessage[], filters: FilterSet, isRetained: boolean): void;
}

/** Topic names and payloads. */
export type SysTopics = readonly (readonly [string, string])[];

export interface SysBoardOptions {
  /** 0 disables the `$SYS` topics. */
  readonly intervalMs: number;
  /** Called every interval. */
  readonly sample: () => void;
  /** A promise if another process has to be asked. It does not reject. */
  readonly topics: () => SysTopics | Promise<SysTopics>;
  readonly clock: Clock;
}

/** A shared subscription never gets `$SYS` messages, because they are not in the replicated stream. */
export function isSysFilter({ filter, share }: Pick<SubscriptionOptions, "filter" | "share">): boolean {
  return share === "" && filter.startsWith("$SYS/");
}

function textOf({ payload }: StoredMessage): string {
  return Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength).toString();
}

function messageOf(topic: string, text: string, timestampMs: number): StoredMessage {
  return {
    position: 0,
    offset: 0,
    topic: { id: 0, name: topic },
    timestampMs,
    payload: Buffer.from(text),
    contentType: "",
    qos: 0,
    retain: true,
    expiresAtMs: 0,
    properties: NO_PROPERTIES,
    publisher: 0,
  };
}

export class SysBoard {
  readonly #options: SysBoardOptions;
  readonly #watchers = new Map<SysWatcher, FilterSet>();
  readonly #board = new Map<string, StoredMessage>();
  #cancel: Cancel | null = null;
  /** While the board waits for its first values. */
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

  /** Replaces the watcher's filters, and sends it the messages that match `wanted` at once. */
  watch(
    watcher: SysWatcher,
    filters: readonly SubscriptionOptions[],
    wanted: readonly SubscriptionOptions[],
  ): void {
    if (this.#options.intervalMs === 0) return;
    // Without a watcher the board was not kept up to date.
    if (this.#watchers.size === 0 && this.#filling === null) this.#fill();
    if (filters.length === 0) this.#watchers.delete(watcher);
    else this.#watchers.set(watcher, new FilterSet(filters));
    if (wanted.length === 0) return;
    const announce = (): void => watcher.announce([...this.#board.values()], new FilterSet(wanted), true);
    if (this.#filling === null) announce();
    else
      void this.#filling.then(() => {
        // The client may have left, or lost a filter, meanwhile.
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

  /** Returns the changed messages. */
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
