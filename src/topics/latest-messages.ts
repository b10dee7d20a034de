/**
 * Caches the messages that large latest-value rounds read from the store. Rounds with different filters share no pages,
 * so a thousand live maps of the same cars would otherwise each read all of them from disk.
 */
import { LRUCache } from "lru-cache";
import { isCacheable } from "../base/topic-names/topic-name.ts";
import { bodyBytes, copyMessage, type StoredMessage } from "../state-machine/message.ts";

/** The memory of a cached message besides its body: its objects, its buffers and its entry in the cache. */
const OVERHEAD_BYTES = 600;
/** A larger message is cheap to read for its size, and would displace many others. */
const BODY_BYTES_MAX = 4 * 1024;

export class LatestMessages {
  readonly #bytesMax: number;
  #byPosition: LRUCache<number, StoredMessage> | null = null;

  constructor(bytesMax: number) {
    this.#bytesMax = Math.max(1, Math.floor(bytesMax));
  }

  get bytes(): number {
    return this.#byPosition?.calculatedSize ?? 0;
  }

  at(position: number): StoredMessage | undefined {
    return this.#byPosition?.get(position);
  }

  /** Keeps a copy of a message, because the original refers to the whole buffer into which it was read. */
  add(message: StoredMessage): void {
    const bytes = bodyBytes(message);
    if (bytes > BODY_BYTES_MAX || !isCacheable(message.topic)) return;
    this.#byPosition ??= new LRUCache({ maxSize: this.#bytesMax });
    if (this.#byPosition.has(message.position)) return;
    const copy = copyMessage(message, {
      payload: copyOf(message.payload),
      properties: copyOf(message.properties),
    });
    this.#byPosition.set(message.position, copy, { size: OVERHEAD_BYTES + bytes });
  }

  clear(): void {
    this.#byPosition = null;
  }
}

const NO_BYTES = new Uint8Array();

function copyOf(bytes: Uint8Array): Uint8Array {
  return bytes.length === 0 ? NO_BYTES : new Uint8Array(bytes);
}
