/** The numbers of each user's idempotency keys in the order of their age, to find the key that a full table forgets. */
import { DueTimes } from "../due-times.js";

/** A user's place in the heap, which puts the lowest `dueMs` first, and of equal ones the lowest number. */
interface Rank {
  /** That of the user's oldest key. */
  readonly number: number;
  /** The negated count of the user's keys; 0 once the rank is outdated. */
  dueMs: number;
}

interface Queue {
  /** Rising. Those of forgotten keys stay until they are half. */
  numbers: number[];
  /** The place of the oldest key that is kept. */
  start: number;
  size: number;
  rank: Rank;
}

export class KeyQueues {
  readonly #isKept: (number: number) => boolean;
  readonly #byUser = new Map<string, Queue>();
  readonly #ranks = new DueTimes<Rank>();

  constructor(isKept: (number: number) => boolean) {
    this.#isKept = isKept;
  }

  get users(): number {
    return this.#byUser.size;
  }

  /** The number must be higher than all before. */
  add(user: string, number: number): void {
    let queue = this.#byUser.get(user);
    if (queue === undefined) {
      queue = { numbers: [number], start: 0, size: 0, rank: { number, dueMs: 0 } };
      this.#byUser.set(user, queue);
    } else queue.numbers.push(number);
    queue.size += 1;
    this.#rank(queue);
  }

  /** To be called when one of the user's keys is no longer kept. */
  forgot(user: string): void {
    const queue = this.#byUser.get(user);
    if (queue === undefined) return;
    queue.size -= 1;
    if (queue.size === 0) {
      queue.rank.dueMs = 0;
      this.#byUser.delete(user);
      return;
    }
    if (queue.numbers.length > 2 * queue.size) {
      queue.numbers = queue.numbers.filter(this.#isKept);
      queue.start = 0;
    }
    while (!this.#isKept(queue.numbers[queue.start] as number)) queue.start += 1;
    this.#rank(queue);
  }

  /** The oldest key of the users with the most keys, which the caller must forget; 0 without keys. */
  takeSurplus(): number {
    return this.#ranks.take(0)?.number ?? 0;
  }

  #rank(queue: Queue): void {
    queue.rank.dueMs = 0;
    queue.rank = { number: queue.numbers[queue.start] as number, dueMs: -queue.size };
    this.#ranks.changed(queue.rank);
    this.#ranks.tidy(this.#allRanks(), this.#byUser.size);
  }

  *#allRanks(): Iterable<Rank> {
    for (const { rank } of this.#byUser.values()) yield rank;
  }
}
