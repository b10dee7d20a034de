/**
 * Tracks how many message bytes each user has recently stored, for the per-user disk quotas.
 *
 * Each process counts only from when it loaded the state. The totals therefore decide only whose requests a
 * node rejects first, and never affect the result of applying a command.
 */

/** The total at which all users' byte counts are halved, so that old writes count less as new ones arrive. */
const TOTAL_BYTES_MAX = 8 * 1024 ** 3;
/**
 * The number of tracked users above which those with less than twice the mean are dropped. A limit is needed
 * because tokens can introduce any number of users.
 */
const USERS_MAX = 4_096;

export class WrittenBytes {
  readonly #byUser = new Map<string, number>();
  #total = 0;

  add(user: string, bytes: number): void {
    this.#byUser.set(user, (this.#byUser.get(user) ?? 0) + bytes);
    this.#total += bytes;
    if (this.#total > TOTAL_BYTES_MAX) this.#fade(0.5);
    else if (this.#byUser.size > USERS_MAX) this.#fade(1);
  }

  /**
   * Estimates a user's share of the disk usage `ofBytes`. A user who wrote a tenth of all recent bytes gets a
   * tenth of it, but never more than that user has written.
   */
  partOf(user: string, ofBytes: number): number {
    return ((this.#byUser.get(user) ?? 0) * ofBytes) / Math.max(this.#total, ofBytes, 1);
  }

  #fade(factor: number): void {
    const leastBytes = (2 * this.#total) / USERS_MAX;
    for (const [user, bytes] of this.#byUser) {
      if (bytes < leastBytes) this.#byUser.delete(user);
      else this.#byUser.set(user, factor * bytes);
    }
    this.#total *= factor;
  }
}
