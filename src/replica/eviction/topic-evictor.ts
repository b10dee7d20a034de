/**
 * Evicts idle topics when this process would otherwise reject a command or a client for lack of topics or
 * memory. Every member, edge and worker does so for itself, because only it knows its limits and its clients.
 *
 * The topics are chosen when a command is checked, and count as gone at once, so no publisher can be too fast.
 * They are evicted only when the command has succeeded. Until then, the limit is exceeded by the commands in
 * flight. If a topic has come into use meanwhile, it stays, and the next eviction makes up for it.
 */

import { DAY_MS } from "../../../common/units.ts";
import type { MemoryUse } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import { topicPoolOf } from "../../base/topic-names/topic-pool.ts";
import type { Command } from "../../state-machine/command.ts";
import { newTopicCost } from "../../state-machine/footprint.ts";
import type { Machine, Topic } from "../../state-machine/machine.ts";
import type { PageStore } from "../../store/message-store.ts";
import { usedRatioOf } from "../admission/memory-watch.ts";
import type {
  Evictor,
  PendingEvictions,
  Resource,
  Settle,
  Shortage,
} from "../admission/pending-evictions.ts";
import { THRESHOLDS } from "../admission/thresholds.ts";
import type { Done } from "../submitting/batch.ts";
import { TOPICS_PER_STEP } from "./branches.ts";
import { IdleList, type Need } from "./idle-list.ts";
import { readLastWrites } from "./last-writes.ts";

export interface TopicEvictorOptions {
  /** Returns the current state machine. This is a getter because installing a snapshot replaces the instance. */
  readonly machine: () => Machine;
  readonly store: Pick<PageStore, "read">;
  /** A clock whose `nowMs` returns log time. */
  readonly clock: Clock;
  readonly evicting: PendingEvictions;
  readonly submit: (command: Command, done: Done) => void;
  /** The value of `--max-topics`. */
  readonly topicsMax: number;
  readonly memoryUses: () => readonly MemoryUse[];
  /** False if topics are not created automatically. All of them then exist on purpose. */
  readonly isEnabled: boolean;
}

/** A topic that is to be evicted, unless it gets a message after the one at `newestPosition`. */
interface Chosen {
  readonly topic: Topic;
  readonly newestPosition: number;
}

export class TopicEvictor implements Evictor {
  readonly #options: TopicEvictorOptions;
  readonly #lists = new Map<string, IdleList>();
  /** The topics whose eviction waits for a request to succeed, and the number of such requests in flight. */
  readonly #chosen: Chosen[] = [];
  #claims = 0;
  #dating: Promise<void> | null = null;
  #isStopped = false;

  constructor(options: TopicEvictorOptions) {
    this.#options = options;
  }

  makeRoom(shortage: Shortage, recheck: () => Shortage | boolean, names: readonly string[] = []): boolean {
    const { machine, evicting, isEnabled } = this.#options;
    const chosenBefore = this.#chosen.length;
    let outcome: Shortage | boolean = isEnabled && shortage;
    while (typeof outcome !== "boolean") {
      let topics = this.#choose(outcome, names);
      if (topics !== null && machine().evictableAmong(topics).length < topics.length) {
        // A topic has become protected since it was listed, so new lists are made from the present state.
        this.#lists.clear();
        topics = this.#choose(outcome, names);
      }
      for (const topic of topics ?? []) {
        evicting.count(topic, 1);
        this.#chosen.push({ topic, newestPosition: topic.newestPosition });
      }
      outcome = topics !== null && recheck();
    }
    if (!outcome) this.#release(this.#chosen.splice(chosenBefore));
    return outcome;
  }

  claim(): Settle | null {
    if (this.#chosen.length === 0) return null;
    this.#claims += 1;
    return (hasSucceeded) => {
      this.#claims -= 1;
      if (hasSucceeded) this.#evict();
      else if (this.#claims === 0) this.#release(this.#chosen.splice(0));
    };
  }

  mayMakeRoom(shortage: Shortage): boolean {
    return this.#options.isEnabled && this.#listOf(shortage.of).mayMeet(needOf(shortage, []));
  }

  /** Near a limit, lists the idle topics in the background, so that the first eviction need not search. */
  async prepare(): Promise<void> {
    const near = this.#nearLimits();
    if (near.length > 0) await this.#date();
    for (const resource of near) await this.#listOf(resource).refresh(1);
  }

  stop(): void {
    this.#isStopped = true;
  }

  #choose(shortage: Shortage, names: readonly string[]): readonly Topic[] | null {
    const { of: resource, quotaOf: user } = shortage;
    const need = needOf(shortage, names);
    const topics = this.#listOf(resource).choose(need);
    if (topics === null || user === undefined) return topics;
    const yields = (topic: Topic): boolean => this.#yieldsTo(user, resource, topic);
    if (topics.every(yields)) return topics;
    return this.#list(`${resource} ${user}`, (topic) => frees(topic, resource) && yields(topic)).choose(need);
  }

  /**
   * Returns whether a topic may be evicted to enlarge the quota of `user`. The quota exists to protect smaller
   * users, so they lose only topics that have been silent for a day.
   */
  #yieldsTo(user: string, resource: Resource, topic: Topic): boolean {
    const { machine, clock } = this.#options;
    if (topic.user === user || clock.nowMs() - topic.writtenAtMs >= DAY_MS) return true;
    const part = resource === "memory" ? "memoryBytes" : resource;
    return machine().holdings.of(topic.user)[part] > machine().holdings.of(user)[part];
  }

  #listOf(resource: Resource): IdleList {
    return this.#list(resource, (topic) => frees(topic, resource));
  }

  #list(key: string, includes: (topic: Topic) => boolean): IdleList {
    const known = this.#lists.get(key);
    if (known !== undefined) return known;
    // There is a list for each user that has reached its quota, so the unused ones must not accumulate.
    for (const [other, { staleness }] of this.#lists) if (staleness >= 1) this.#lists.delete(other);
    const list = new IdleList({
      ...this.#options,
      includes,
      isWanted: () => !this.#isStopped,
      onUndated: () => void this.#date(),
    });
    this.#lists.set(key, list);
    return list;
  }

  #evict(): void {
    while (this.#chosen.length > 0) {
      const part = this.#chosen.splice(0, TOPICS_PER_STEP);
      const topics = part.map(({ topic, newestPosition }) => ({ id: topic.id, newestPosition }));
      this.#options.submit({ kind: "evict-topics", topics }, () => this.#release(part));
    }
  }

  #release(chosen: readonly Chosen[]): void {
    for (const { topic } of chosen) this.#options.evicting.count(topic, -1);
  }

  #nearLimits(): Resource[] {
    const { machine, topicsMax, memoryUses, isEnabled } = this.#options;
    const usedRatio = (resource: Resource): number =>
      resource === "memory"
        ? Math.max(...memoryUses().map(usedRatioOf))
        : machine().topics.countIn(resource) / topicsMax;
    const resources: Resource[] = isEnabled ? ["topics", "systemTopics", "memory"] : [];
    return resources.filter((resource) => usedRatio(resource) > THRESHOLDS.memory.crowdedRatio);
  }

  #date(): Promise<void> {
    const { machine, store, clock } = this.#options;
    const { topics } = machine();
    const isWanted = (): boolean => !this.#isStopped && machine().topics === topics;
    this.#dating ??= readLastWrites({ topics, store, scheduler: clock.scheduler, isWanted })
      .then(
        (count) => {
          if (count > 0) this.#lists.clear();
        },
        // The store reports its own damage. The topics that could not be read are tried again after the next search.
        () => undefined,
      )
      .finally(() => {
        this.#dating = null;
      });
    return this.#dating;
  }
}

function frees({ name }: Topic, resource: Resource): boolean {
  return resource === "memory" || topicPoolOf(name) === resource;
}

function needOf({ of: resource, amount }: Shortage, names: readonly string[]): Need {
  const amountOf = (name: string): number => (resource === "memory" ? newTopicCost(name) : 1);
  return { amount, amountOf, countMax: Math.ceil(amount / amountOf("")), names };
}
