/** Indexes the pending delayed publishes of one topic by key and user. */

interface Keyed {
  readonly key: string;
  readonly user: string;
  /** It is 0 once the delayed publish is no longer pending. */
  readonly dueMs: number;
}

export class TopicDelays<Entry extends Keyed> {
  /** The user who added the first entry. The index's own memory counts against that user's quota. */
  readonly user: string;
  /** Most keys are used by one user, and need no map of their own. */
  readonly #byKey = new Map<string, Entry | Map<string, Entry>>();
  #sharedKeys = 0;

  constructor(user: string) {
    this.user = user;
  }

  get isEmpty(): boolean {
    return this.#byKey.size === 0;
  }

  /** The number of keys that several users have. */
  get sharedKeys(): number {
    return this.#sharedKeys;
  }

  find(key: string, user: string): Entry | undefined {
    const found = this.#byKey.get(key);
    if (found instanceof Map) return found.get(user);
    return found?.user === user ? found : undefined;
  }

  hasKey(key: string): boolean {
    return this.#byKey.has(key);
  }

  /** Returns the entries of all users that have `key`, in no particular order. */
  withKey(key: string): Entry[] {
    const found = this.#byKey.get(key);
    if (found === undefined) return [];
    return found instanceof Map ? [...found.values()] : [found];
  }

  /** Yields all entries, in no particular order. Entries may be added and removed during the iteration. */
  *all(): Iterable<Entry> {
    for (const found of this.#byKey.values()) {
      if (!(found instanceof Map)) yield found;
      // A map that `remove` has discarded keeps its last entry, which may have ended since.
      else for (const entry of found.values()) if (entry.dueMs !== 0) yield entry;
    }
  }

  /** Adds an entry. Its user must not have one with the same key. */
  add(entry: Entry): void {
    const { key, user } = entry;
    const found = this.#byKey.get(key);
    if (found === undefined) this.#byKey.set(key, entry);
    else if (found instanceof Map) found.set(user, entry);
    else {
      this.#byKey.set(key, new Map<string, Entry>().set(found.user, found).set(user, entry));
      this.#sharedKeys += 1;
    }
  }

  remove({ key, user }: Entry): void {
    const found = this.#byKey.get(key);
    if (!(found instanceof Map)) {
      this.#byKey.delete(key);
      return;
    }
    found.delete(user);
    if (found.size > 1) return;
    for (const last of found.values()) this.#byKey.set(key, last);
    this.#sharedKeys -= 1;
  }
}
