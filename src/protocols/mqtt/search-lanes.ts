/**
 * Limits the searches for `jangada-last` that one user has at a time. Each reads all the messages that it counts, so a user with many
 * connections could otherwise fill every turn of the event loop. A connection has one search at most, which bounds those that wait.
 */

/** A search for more messages is long. Short ones have lanes of their own, so that a device does not wait behind an export. */
const SHORT_MESSAGES_MAX = 200;
const SHORT_LANES = 4;

export class SearchLanes {
  /** By lane and user: the newest search. */
  readonly #newest = new Map<string, Promise<number>>();
  #searches = 0;

  /** `last` is Infinity for a search by time alone, which reads no messages. */
  async run(user: string, last: number, search: () => Promise<number>): Promise<number> {
    const isLong = Number.isFinite(last) && last > SHORT_MESSAGES_MAX;
    const key = `${isLong ? "long" : this.#searches++ % SHORT_LANES} ${user}`;
    const found = this.#newest.get(key)?.then(search, search) ?? search();
    this.#newest.set(key, found);
    try {
      return await found;
    } finally {
      if (this.#newest.get(key) === found) this.#newest.delete(key);
    }
  }
}
