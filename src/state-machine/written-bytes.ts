/**
 * How many bytes of messages each user has stored lately, as seen by this process since it loaded the state. Like the holdings, the
 * sums only tell whom a node refuses first, and decide no result of a command.
 */

/** All sums are halved at this total, so that a user's past fades as others write. */
const TOTAL_BYTES_MAX = 8 * 1024 ** 3;
/** Tokens can bring any number of users. Beyond this many, those with less than twice the mean are forgotten. */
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

  /** The user's part of `ofBytes`, in proportion to what all have written, and no more than it has written itself. */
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
