/** Appends messages to the store, and tells when so many are unwritten that the replica has to wait for the disk. */

import type { StoredMessage } from "../../state-machine/message.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { RECORD_BYTES } from "./added-bytes.ts";

/**
 * The limit on the message bytes waiting to be written to disk, as a fraction of a segment file's size. Above
 * it, the replica waits for the disk before it applies more log entries.
 */
const UNWRITTEN_RATIO = 1 / 2;
/**
 * How many messages may wait to be written to disk before the node pauses applying log entries. It allows one
 * message per 512 bytes of a message file's size, and at least `min`. A byte limit alone would not bound
 * memory, because even an empty message is a heap object.
 */
const UNWRITTEN_MESSAGES = { perSegmentByte: 1 / 512, min: 32_768 } as const;

export class StoreBacklog {
  readonly #store: MessageStore;
  /** An upper bound on the messages that the store has not written yet. */
  #unwrittenMessages = 0;

  constructor(store: MessageStore) {
    this.#store = store;
  }

  append(messages: readonly StoredMessage[]): void {
    const earlier = Math.min(this.#unwrittenMessages, (this.#store.unwrittenBytes ?? 0) / RECORD_BYTES);
    this.#unwrittenMessages = earlier + messages.length;
    this.#store.append(messages);
  }

  isTooLarge(segmentBytes: number): boolean {
    const { unwrittenBytes = 0 } = this.#store;
    const { perSegmentByte, min } = UNWRITTEN_MESSAGES;
    return (
      unwrittenBytes > UNWRITTEN_RATIO * segmentBytes ||
      Math.min(this.#unwrittenMessages, unwrittenBytes / RECORD_BYTES) >
        Math.max(min, perSegmentByte * segmentBytes)
    );
  }
}
