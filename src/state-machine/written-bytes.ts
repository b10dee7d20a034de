/**
 * Tracks how many message bytes each user has recently stored, for the per-user disk quotas.
 *
 * The counts start at zero when a node loads its state, so they differ between nodes. A node may use them to
 * choose whose requests to reject first. They must never affect how a committed command is applied, or
 * replicas would diverge.
 */

/**
 * When all users together have written this many bytes, each user's count of written bytes is halved. Recent
 * writes thus weigh more than old ones.
 */
const TOTAL_BYTES_MAX = 8 * 1024 ** 3;
/**
 * The maximum number of users whose written bytes are counted. Beyond it, the users who wrote less than twice
 * the average are forgotten. This bounds the memory, because clients that authenticate with tokens can bring
 * any number of user names.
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
