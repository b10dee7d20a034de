/** Each user's idempotency keys in the order of their age, to find the key that a full table forgets. */
import { DueTimes } from "../due-times.js";
import { type KeyEntry, KeyList } from "./key-lists.js";

/** A user's place in the heap, which puts the lowest `dueMs` first, and of equal ones the lowest number. */
interface Rank {
  readonly queue: Queue;
  /** That of the user's oldest key. */
  readonly number: number;
  /** The negated count of the user's keys; 0 once the rank is outdated. */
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

  /** The entry's number must be higher than all before. */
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

  /** The oldest key of the users with the most keys, which the caller must remove. */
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
