/**
 * Lets event streams share the encoding of a large message, even if it is retained or their filters differ.
 */
import { limits } from "../../../base/limits/limits.js";
import type { StoredMessage } from "../../../state-machine/effects.js";
import type { SharedBytes } from "./chunked.js";

interface Known {
  /** The message's position, which distinguishes messages that share one payload object. */
  readonly position: number;
  readonly block: WeakRef<ArrayBufferLike>;
}

/**
 * Caches the encodings of large messages in one stream format. The references are weak, so an entry lasts
 * only while a stream or batch holds its bytes.
 */
export class LargeEvents<Encoded extends SharedBytes> {
  readonly #byPayload = new WeakMap<Uint8Array, Known>();
  readonly #byBlock = new WeakMap<ArrayBufferLike, Encoded>();

  /**
   * Returns the cached encoding if the batch is a single large message that is still cached. Otherwise calls
   * `encode`.
   */
  encoded(messages: readonly StoredMessage[], nowMs: number, encode: () => Encoded): Encoded {
    const [message] = messages;
    if (message === undefined || messages.length > 1) return encode();
    const { payload, position, expiresAtMs } = message;
    const isExpired = expiresAtMs !== 0 && expiresAtMs <= nowMs;
    if (payload.length < limits.sharedPayloadBytesMin || isExpired) return encode();
    const known = this.#byPayload.get(payload);
    const block = known?.position === position ? known.block.deref() : undefined;
    const shared = block && this.#byBlock.get(block);
    if (shared !== undefined) return shared;
    const encoded = encode();
    this.#byPayload.set(payload, { position, block: new WeakRef(encoded.framed.buffer) });
    this.#byBlock.set(encoded.framed.buffer, encoded);
    return encoded;
  }
}
