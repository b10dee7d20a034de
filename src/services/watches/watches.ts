/** Runs a server's watches: tells their groups of changed retained messages, and limits their time and memory. */

import type { FieldScanner } from "../../base/fields/scanner.ts";
import { limits } from "../../base/limits/limits.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import { TopicTrie } from "../../base/topic-names/topic-trie.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import { FlushTimer } from "../../topics/flush-timer.ts";
import { Expiries } from "./expiries.ts";
import { type Groups, Watch, type WatchSink, type WatchStart } from "./watch.ts";
import { type ChangeFields, type TopicChange, WatchGroup } from "./watch-group.ts";
import type { Holder, Task } from "./watch-host.ts";
import { fieldsOf, keyOf, scannerFor, type WatchScope, type Where } from "./watch-scope.ts";

const NO_FIELDS: ChangeFields = {};

export class Watches implements Groups {
  readonly broker: Groups["broker"];
  readonly clock: Clock;
  readonly #heldBytesMax: number;
  readonly #groups = new Map<string, WatchGroup>();
  readonly #byFilter = new TopicTrie<WatchGroup>();
  /** A group's next round queues behind its members, so a busy node sends fewer rounds, which stay shared. */
  readonly #runnable = new Set<Task>();
  readonly #timer: FlushTimer;
  /** What each slow watch and each group keeps in memory. The one that has waited longest comes first. */
  readonly #held = new Map<Holder, number>();
  #heldBytes = 0;
  /** The conditions of all groups, and a scanner for their fields, which is made again after they have changed. */
  readonly #conditions = new Set<Where>();
  #scanner: FieldScanner | undefined;
  /** It exists only while there are watches, so that a node without any pays nothing for them. */
  #observing: { readonly expiries: Expiries; readonly stop: Cancel } | null = null;

  constructor(broker: Groups["broker"], clock: Clock, heldBytesMax: number) {
    this.broker = broker;
    this.clock = clock;
    this.#heldBytesMax = heldBytesMax;
    const turn = (): void => clock.scheduler.run(() => this.#turn(), "watches");
    this.#timer = new FlushTimer({ clock, delayMsMax: limits.flushDelayMsMax, restFactor: 1, turn });
  }

  /** Creates a watch, as its constructor describes. */
  open(sink: WatchSink, scope: WatchScope, start: WatchStart): Watch {
    return new Watch(this, sink, scope, start);
  }

  wake(task: Task): void {
    this.#runnable.add(task);
    this.#timer.request();
  }

  join(watch: Watch, scope: WatchScope, values: readonly StoredMessage[]): WatchGroup {
    const group = this.#groups.get(keyOf(scope)) ?? this.#addGroup(new WatchGroup(this, scope));
    this.#observing ??= this.#observe();
    if (group.members.size === 0) for (const value of values) this.#observing.expiries.add(value);
    group.members.add(watch);
    return group;
  }

  leave(watch: Watch, group: WatchGroup): void {
    this.release(watch);
    group.members.delete(watch);
    if (group.members.size > 0) return;
    group.close();
    if (group.scope.where !== null && this.#conditions.delete(group.scope.where)) this.#scanner = undefined;
    this.#groups.delete(keyOf(group.scope));
    for (const { filter } of group.scope.filters.filters) this.#byFilter.remove(filter, group);
    if (this.#groups.size > 0) return;
    this.#observing?.stop();
    this.#observing?.expiries.stop();
    this.#observing = null;
  }

  hold(holder: Holder, bytes: number): void {
    if (bytes === 0) return;
    this.#held.set(holder, (this.#held.get(holder) ?? 0) + bytes);
    this.#heldBytes += bytes;
    for (const oldest of this.#held.keys()) {
      if (this.#heldBytes <= this.#heldBytesMax) return;
      oldest.restart();
    }
  }

  release(holder: Holder): void {
    this.#heldBytes -= this.#held.get(holder) ?? 0;
    this.#held.delete(holder);
  }

  #addGroup(group: WatchGroup): WatchGroup {
    this.#groups.set(keyOf(group.scope), group);
    if (group.scope.where !== null) {
      this.#conditions.add(group.scope.where);
      this.#scanner = undefined;
    }
    for (const { filter } of group.scope.filters.filters) this.#byFilter.add(filter, group);
    return group;
  }

  #observe(): { readonly expiries: Expiries; readonly stop: Cancel } {
    const changed = (change: TopicChange): void => {
      const groups = this.#byFilter.match(change.name);
      expiries.delete(change.name);
      if (change.after !== undefined && groups.size > 0) expiries.add(change.after);
      this.#timer.published();
      const fields = this.#fieldsOf(change);
      for (const group of groups) group.changed(change, fields);
    };
    const expiries = new Expiries(this, (before) =>
      changed({ name: before.topic.name, before, after: undefined, replacedBytes: 0 }),
    );
    const replaced = (): void => {
      for (const group of [...this.#groups.values()]) group.restart();
    };
    return { expiries, stop: this.broker.messages.observeRetained({ changed, replaced }) };
  }

  #fieldsOf({ before, after }: TopicChange): ChangeFields {
    if (this.#conditions.size === 0) return NO_FIELDS;
    this.#scanner ??= scannerFor([...this.#conditions]);
    return {
      before: before && fieldsOf(before, this.#scanner),
      after: after && fieldsOf(after, this.#scanner),
    };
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
