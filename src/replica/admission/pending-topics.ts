/** Tracks the topics that this process's commands in flight will create, so that limits and quotas count them. */

import { type TopicPool, topicPoolOf } from "../../base/topic-names/topic-pool.ts";
import type { Machine } from "../../state-machine/machine.ts";

export class PendingTopics {
  /** The number of commands in flight that would create each topic. */
  readonly #commands = { topics: new Map<string, number>(), systemTopics: new Map<string, number>() };
  /** The applied index at which the topics that exist by now were last removed. */
  #prunedAt = -1;

  /** An upper bound on the number of pending topics in all pools. */
  get size(): number {
    return this.#commands.topics.size + this.#commands.systemTopics.size;
  }

  has(name: string): boolean {
    return this.#commands.topics.has(name) || this.#commands.systemTopics.has(name);
  }

  /** Records that a command that creates the topic was submitted (`sign` is 1), or has ended (-1). */
  count(name: string, sign: 1 | -1): void {
    const pool = topicPoolOf(name);
    if (pool === null) return;
    const commands = (this.#commands[pool].get(name) ?? 0) + sign;
    if (commands > 0) this.#commands[pool].set(name, commands);
    else this.#commands[pool].delete(name);
  }

  /**
   * Returns the pending topics of a pool that the state does not count yet. Another command may have created
   * a topic meanwhile, and counting that twice would reject a publish that fits.
   */
  in(pool: TopicPool, { appliedIndex, topics, delays }: Machine): ReadonlyMap<string, unknown> {
    if (this.#prunedAt !== appliedIndex) {
      this.#prunedAt = appliedIndex;
      for (const commands of Object.values(this.#commands))
        for (const name of commands.keys())
          if (topics.byName(name) !== undefined || delays.hasTopic(name)) commands.delete(name);
    }
    return this.#commands[pool];
  }
}
