/** Runs a server's watches: tells their groups of changed retained messages, and limits their time and memory. */

import { limits } from "../../base/limits/limits.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";
import { TopicTrie } from "../../base/topic-names/topic-trie.js";
import type { StoredMessage } from "../../state-machine/message.js";
import { FlushTimer } from "../../topics/flush-timer.js";
import { type Groups, Watch, type WatchSink } from "./watch.js";
import { WatchGroup, type WatchScope } from "./watch-group.js";
import type { Task } from "./watch-host.js";

export class Watches implements Groups {
  readonly broker: Groups["broker"];
  readonly clock: Clock;
  readonly #heldBytesMax: number;
  readonly #groups = new Map<string, WatchGroup>();
  readonly #byFilter = new TopicTrie<WatchGroup>();
  readonly #watches = new Set<Watch>();
  /** A group's next round queues behind its members, so a busy node sends fewer rounds, which stay shared. */
  readonly #runnable = new Set<Task>();
  readonly #timer: FlushTimer;
  /** What each slow watch keeps in memory. The one that has been behind the longest comes first. */
  readonly #held = new Map<Watch, number>();
  #heldBytes = 0;
  #stopObserving: Cancel | null = null;

  constructor(broker: Groups["broker"], clock: Clock, heldBytesMax: number) {
    this.broker = broker;
    this.clock = clock;
    this.#heldBytesMax = heldBytesMax;
    const turn = (): void => clock.scheduler.run(() => this.#turn(), "watches");
    this.#timer = new FlushTimer({ clock, delayMsMax: limits.flushDelayMsMax, restFactor: 1, turn });
  }

  /** Creates a watch, as its constructor describes. */
  open(sink: WatchSink, scope: WatchScope, after: number | null): Watch {
    return new Watch(this, sink, scope, after);
  }

  wake(task: Task): void {
    this.#runnable.add(task);
    this.#timer.request();
  }

  join(watch: Watch, scope: WatchScope, values: readonly StoredMessage[]): WatchGroup {
    const group = this.#groups.get(keyOf(scope)) ?? this.#addGroup(new WatchGroup(this, scope, values));
    group.members.add(watch);
    this.#watches.add(watch);
    return group;
  }

  leave(watch: Watch, group: WatchGroup): void {
    this.release(watch);
    this.#watches.delete(watch);
    group.members.delete(watch);
    if (group.members.size > 0) return;
    group.close();
    this.#groups.delete(keyOf(group.scope));
    for (const { filter } of group.scope.filters.filters) this.#byFilter.remove(filter, group);
    if (this.#groups.size > 0) return;
    this.#stopObserving?.();
    this.#stopObserving = null;
  }

  hold(watch: Watch, bytes: number): void {
    if (bytes === 0) return;
    this.#held.set(watch, (this.#held.get(watch) ?? 0) + bytes);
    this.#heldBytes += bytes;
    for (const slowest of this.#held.keys()) {
      if (this.#heldBytes <= this.#heldBytesMax) return;
      slowest.restart();
    }
  }

  release(watch: Watch): void {
    this.#heldBytes -= this.#held.get(watch) ?? 0;
    this.#held.delete(watch);
  }

  #addGroup(group: WatchGroup): WatchGroup {
    this.#groups.set(keyOf(group.scope), group);
    for (const { filter } of group.scope.filters.filters) this.#byFilter.add(filter, group);
    this.#stopObserving ??= this.broker.messages.observeRetained({
      changed: (change) => {
        this.#timer.published();
        for (const matching of this.#byFilter.match(change.name)) matching.changed(change);
      },
      replaced: () => {
        for (const watch of [...this.#watches]) watch.restart();
      },
    });
    return group;
  }

  #turn(): void {
    for (const task of this.#runnable) {
      this.#runnable.delete(task);
      task.run();
      if (this.clock.scheduler.isDue()) break;
    }
    if (this.#runnable.size > 0) this.#timer.request();
  }
}

function keyOf({ filters, sinceMs, intervalMs }: WatchScope): string {
  return `${sinceMs} ${intervalMs} ${filters.key}`;
}
