/** Keeps each user's idempotency keys in order of age, to choose the key to evict when the table is full. */
import { DueTimes } from "../due-times.ts";
import { type KeyEntry, KeyList } from "./key-lists.ts";

/**
 * A user's entry in the heap that decides whose idempotency key is evicted next. The user with the most keys
 * comes first, and a tie goes to the user with the oldest key.
 */
interface Rank {
  readonly queue: Queue;
  /** The sequence number of the user's oldest idempotency key. */
  readonly number: number;
  /**
   * The number of the user's idempotency keys, negated so that the user with the most comes first, or 0 once
   * this heap entry is outdated. It is not a time; it has this name because the timer heap is reused for
   * sorting.
   */
  dueMs: number;
}

class Queue extends KeyList {
  rank: Rank = { queue: this, number: 0, dueMs: 0 };
}

export class KeyQueues {
  readonly #byUser = new Map<string, Queue>();
  readonly #ranks = new DueTimes<Rank>();

  get users(): number {
    return this.#byUser.size;
  }

  /**
   * Appends an idempotency key to its user's eviction queue. Keys must be added in order of their sequence
   * numbers.
   */
  add(entry: KeyEntry): void {
    const queue = this.#byUser.get(entry.user) ?? new Queue("user");
    if (queue.size === 0) this.#byUser.set(entry.user, queue);
    queue.add(entry);
    this.#rank(queue);
  }

  remove(entry: KeyEntry): void {
    const queue = this.#byUser.get(entry.user);
    if (queue === undefined) return;
    queue.remove(entry);
    if (queue.size === 0) this.#byUser.delete(entry.user);
    this.#rank(queue);
  }

  /**
   * Chooses the idempotency key to evict from a full table: the oldest key of the user with the most keys.
   * The caller must then remove it.
   */
  takeSurplus(): KeyEntry | undefined {
    return this.#ranks.take(0)?.queue.oldest;
  }

  #rank(queue: Queue): void {
    queue.rank.dueMs = 0;
    if (queue.oldest === undefined) return;
    queue.rank = { queue, number: queue.oldest.number, dueMs: -queue.size };
    this.#ranks.changed(queue.rank);
    this.#ranks.tidy(this.#allRanks(), this.#byUser.size);
  }

  *#allRanks(): Iterable<Rank> {
    for (const { rank } of this.#byUser.values()) yield rank;
  }
}
