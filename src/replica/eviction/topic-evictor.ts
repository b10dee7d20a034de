/**
 * Evicts idle topics when this process would otherwise reject a command or a client for lack of topics or
 * memory. Every member, edge and worker does so for itself, because only it knows its limits and its clients.
 *
 * The eviction is submitted just before the command that needs the room, which is admitted at once. Nothing is
 * therefore evicted before it has to be, and no publisher can be too fast. If a topic turns out to be protected
 * when the eviction is applied, the limit is exceeded until the next eviction.
 */

import type { MemoryUse } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import { topicPoolOf } from "../../base/topic-names/topic-pool.ts";
import type { Command } from "../../state-machine/command.ts";
import type { Failed } from "../../state-machine/effects.ts";
import { newTopicCost } from "../../state-machine/footprint.ts";
import type { Machine, Topic } from "../../state-machine/machine.ts";
import type { PageStore } from "../../store/message-store.ts";
import type { Evictor, PendingEvictions, Resource, Shortage } from "../admission/pending-evictions.ts";
import type { Done } from "../submitting/batch.ts";
import { DAY_MS } from "./eviction-order.ts";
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

/** The maximum number of topics in one command. It is small enough that applying it does not delay publishes. */
const EVICTED_AT_ONCE_MAX = 2_000;
/** A limit is near from this share of it, which is below the share at which a user reaches its quota. */
const NEAR_LIMIT_SHARE = 0.8;
/** The maximum number of lists of idle topics. There is one for each resource, and for each user at its quota. */
const LISTS_MAX = 128;

export class TopicEvictor implements Evictor {
  readonly #options: TopicEvictorOptions;
  readonly #lists = new Map<string, IdleList>();
  #dating: Promise<void> | null = null;
  #isStopped = false;

  constructor(options: TopicEvictorOptions) {
    this.#options = options;
  }

  makeRoom(shortage: Shortage): boolean | Failed {
    if (!this.#options.isEnabled) return false;
    let topics = this.#choose(shortage);
    if (topics !== null && this.#options.machine().evictableAmong(topics).length < topics.length) {
      // A topic has become protected since it was listed, so new lists are made from the present state.
      this.#lists.clear();
      topics = this.#choose(shortage);
    }
    return topics !== null && (this.#evict(topics) ?? true);
  }

  mayMakeRoom(shortage: Shortage): boolean {
    return this.#options.isEnabled && this.#listOf(shortage.of).mayMeet(needOf(shortage));
  }

  /** Near a limit, lists the idle topics in the background, so that the first eviction need not search. */
  async prepare(): Promise<void> {
    const near = this.#nearLimits();
    if (near.length > 0) await this.#date();
    for (const { of: resource } of near) await this.#listOf(resource).refresh(1);
  }

  stop(): void {
    this.#isStopped = true;
  }

  #choose(shortage: Shortage): readonly Topic[] | null {
    const { of: resource, quotaOf: user } = shortage;
    const need = needOf(shortage);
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
    const { machine, clock, evicting } = this.#options;
    const list = new IdleList({
      machine,
      clock,
      includes,
      isLeaving: (id) => evicting.has(id),
      isWanted: () => !this.#isStopped,
      onUndated: () => void this.#date(),
    });
    if (this.#lists.size === LISTS_MAX) this.#lists.clear();
    this.#lists.set(key, list);
    return list;
  }

  /** Submits the eviction of `topics`. Returns the failure if that is rejected at once. */
  #evict(topics: readonly Topic[]): Failed | null {
    const { evicting, submit } = this.#options;
    let failure: Failed | null = null;
    for (let at = 0; at < topics.length && failure === null; at += EVICTED_AT_ONCE_MAX) {
      const part = topics.slice(at, at + EVICTED_AT_ONCE_MAX);
      for (const topic of part) evicting.count(topic, 1);
      let isInFlight = false;
      const named = part.map(({ id, newestPosition }) => ({ id, newestPosition }));
      submit({ kind: "evict-topics", topics: named }, (result) => {
        for (const topic of part) evicting.count(topic, -1);
        if (result.kind !== "failed") return;
        failure = result;
        // The lists may have passed over these topics in the meantime, but they are still the first to go.
        if (isInFlight) this.#lists.clear();
      });
      isInFlight = true;
    }
    return failure;
  }

  /** Returns by how much each resource is beyond the point from which its limit is near. */
  #nearLimits(): Shortage[] {
    const { machine, topicsMax, memoryUses, isEnabled } = this.#options;
    if (!isEnabled) return [];
    const ofPools = (["topics", "systemTopics"] as const).map((pool) => ({
      of: pool,
      amount: machine().topics.countIn(pool) - NEAR_LIMIT_SHARE * topicsMax,
    }));
    const bytes = Math.max(...memoryUses().map((use) => use.usedBytes - NEAR_LIMIT_SHARE * use.limitBytes));
    return [...ofPools, { of: "memory" as const, amount: bytes }].filter(({ amount }) => amount > 0);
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

function needOf({ of: resource, amount }: Shortage): Need {
  return resource === "memory"
    ? { amount, amountOf: ({ name }) => newTopicCost(name), countMax: Math.ceil(amount / newTopicCost("")) }
    : { amount, amountOf: () => 1, countMax: Math.ceil(amount) };
}
