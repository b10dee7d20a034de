/**
 * An in-memory state store. Its durable state is an image that holds the result of the last completed commit. A new store can be
 * opened on the image to simulate a restart.
 */
import { assertInvariant } from "../../src/base/errors.ts";
import {
  assertStateKey,
  firstChunk,
  type StateStore,
  type StateStoreChange,
  type StateView,
} from "../../src/store/state/state-store.ts";

/** How many entries are passed to `firstChunk` at a time. This is more than fit in a chunk, so it does not shorten any chunk. */
const SLICE = 1_000;

interface Entry {
  readonly key: string;
  readonly value: Uint8Array;
}

/** The durable state. */
export interface MemoryStateImage {
  entries: ReadonlyMap<string, Uint8Array>;
}

export class MemoryStateStore implements StateStore {
  readonly #image: MemoryStateImage;
  #isOpen = false;
  #busy = false;

  constructor(image: MemoryStateImage = { entries: new Map() }) {
    this.#image = image;
  }

  async open(): Promise<void> {
    this.#isOpen = true;
  }

  load(): Iterable<Entry> {
    return sorted(this.#image.entries);
  }

  commit(given: Iterable<StateStoreChange>): Promise<void> {
    const changes = [...given];
    for (const { key } of changes) assertStateKey(key);
    return this.#transaction(async () => {
      const entries = new Map(this.#image.entries);
      for (const { key, value } of changes) {
        if (value === null) entries.delete(key);
        else entries.set(key, value.slice());
      }
      return entries;
    });
  }

  view(): StateView {
    assertInvariant(this.#isOpen, "the state store is open");
    const entries = sorted(this.#image.entries);
    return {
      async *entries() {
        for (let at = 0; at < entries.length;) {
          const chunk = firstChunk(entries.slice(at, at + SLICE));
          at += chunk.length;
          yield chunk;
        }
      },
      release: () => undefined,
    };
  }

  replace(chunks: AsyncIterable<readonly Entry[]>): Promise<void> {
    return this.#transaction(async () => {
      const entries = new Map<string, Uint8Array>();
      for await (const chunk of chunks) {
        for (const { key } of chunk) assertStateKey(key);
        for (const { key, value } of chunk) entries.set(key, value.slice());
      }
      return entries;
    });
  }

  async close(): Promise<void> {
    this.#isOpen = false;
  }

  async #transaction(change: () => Promise<ReadonlyMap<string, Uint8Array>>): Promise<void> {
    assertInvariant(this.#isOpen && !this.#busy, "one transaction of an open state store at a time");
    this.#busy = true;
    try {
      this.#image.entries = await change();
    } finally {
      this.#busy = false;
    }
  }
}

/** Sorts by the keys' UTF-8 bytes, which differs from JavaScript's string order. */
function sorted(entries: ReadonlyMap<string, Uint8Array>): Entry[] {
  const rows = [...entries].map(([key, value]) => ({ bytes: Buffer.from(key), key, value }));
  rows.sort((a, b) => a.bytes.compare(b.bytes));
  return rows.map(({ key, value }) => ({ key, value }));
}
