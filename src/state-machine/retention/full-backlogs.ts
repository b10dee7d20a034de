/**
 * The topic filters of the consumers whose backlog is full, and to whose topics nothing may be published. The
 * consumers store that fact. This is an index of it, so that a publish need not know about consumers.
 */

import { TopicTrie } from "../../base/topic-names/topic-trie.ts";

export class FullBacklogs {
  /** The number of full backlogs. It is a field, because every publish reads it. */
  size = 0;
  readonly #filters = new Map<string, ReadonlySet<string>>();
  readonly #names = new TopicTrie<string>();

  add(consumer: string, filters: readonly string[]): void {
    this.remove(consumer);
    this.#filters.set(consumer, new Set(filters));
    for (const filter of new Set(filters)) this.#names.add(filter, consumer);
    this.size = this.#filters.size;
  }

  remove(consumer: string): void {
    for (const filter of this.#filters.get(consumer) ?? []) this.#names.remove(filter, consumer);
    this.#filters.delete(consumer);
    this.size = this.#filters.size;
  }

  /**
   * Returns the name of a consumer with a full backlog whose filters match `topic`. If there are several, every
   * node returns the same one.
   */
  blocking(topic: string): string | undefined {
    return this.size === 0 ? undefined : [...this.#names.match(topic)].sort()[0];
  }
}
