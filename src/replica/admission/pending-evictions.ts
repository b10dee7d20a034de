/** Tracks the topics that this process has chosen to evict, which the admission checks count as gone. */

import { type TopicPool, topicPoolOf } from "../../base/topic-names/topic-pool.ts";
import { newTopicCost } from "../../state-machine/footprint.ts";
import type { Topic } from "../../state-machine/machine.ts";

/** What the eviction of a topic frees: a place in its pool, and bytes of memory. */
export type Resource = TopicPool | "memory";

/** What a command or a client lacks: a number of topics in a pool, or bytes of memory. */
export interface Shortage {
  readonly of: Resource;
  readonly amount: number;
  /** The user whose quota is exceeded, if the limit itself is not. */
  readonly quotaOf?: string;
}

/** Reports whether a request that counted on an eviction has succeeded. It must be called exactly once. */
export type Settle = (hasSucceeded: boolean) => void;

/** Frees topics and memory for a command or a client that would otherwise be rejected. See eviction/. */
export interface Evictor {
  /**
   * Chooses idle topics to end a shortage, and any further one that `recheck` then returns, until that tells
   * whether the request is admitted. If it is not, no topic stays chosen. `names` are the topics that need the room.
   */
  makeRoom(shortage: Shortage, recheck: () => Shortage | boolean, names?: readonly string[]): boolean;
  /**
   * Records that a request counts on the chosen topics being evicted, or returns `null` if there are none. They are
   * evicted as soon as one such request succeeds, and stay if all fail.
   */
  claim(): Settle | null;
  /** Returns whether `makeRoom` is likely to succeed, for health reports. It evicts nothing. */
  mayMakeRoom(shortage: Shortage): boolean;
}

type Amounts = Record<Resource, number>;

const NOTHING: Readonly<Amounts> = Object.freeze({ topics: 0, systemTopics: 0, memory: 0 });

export class PendingEvictions {
  /** What the evictions free in total. */
  readonly all: Amounts = { ...NOTHING };
  readonly #byUser = new Map<string, Amounts>();
  readonly #ids = new Set<number>();

  get size(): number {
    return this.#ids.size;
  }

  has(topicId: number): boolean {
    return this.#ids.has(topicId);
  }

  /** Returns what the evictions free of one user's quotas. */
  of(user: string): Readonly<Amounts> {
    return this.#byUser.get(user) ?? NOTHING;
  }

  /** Records that the topic was chosen (`sign` is 1), or that its eviction has ended or was cancelled (-1). */
  count({ id, name, user }: Topic, sign: 1 | -1): void {
    if (sign === 1) this.#ids.add(id);
    else this.#ids.delete(id);
    const ofUser = this.#byUser.get(user) ?? { ...NOTHING };
    const pool = topicPoolOf(name);
    for (const amounts of [this.all, ofUser]) {
      amounts.memory += sign * newTopicCost(name);
      if (pool !== null) amounts[pool] += sign;
    }
    if (ofUser.memory === 0) this.#byUser.delete(user);
    else this.#byUser.set(user, ofUser);
  }
}
