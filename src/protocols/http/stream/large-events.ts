/**
 * Caches the encoded bytes of large messages, so that event streams do not each hold a copy. Streams with
 * equal topic filters already share the bytes of live messages. This extends that to different filters and to
 * retained messages.
 */
import { limits } from "../../../base/limits/limits.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import type { SharedBytes } from "./chunked.ts";

interface Known {
  /**
   * The sequence number of the cached message. The cache is keyed by payload buffer, and two messages can
   * share one buffer, so a lookup compares this number too.
   */
  readonly position: number;
  readonly block: WeakRef<ArrayBufferLike>;
}

/**
 * Caches the SSE or NDJSON bytes of large messages, so that event streams with the same output format share
 * one copy. The references are weak, so an entry lasts only while something else still uses its bytes.
 */
export class LargeEvents<Encoded extends SharedBytes> {
  readonly #byPayload = new WeakMap<Uint8Array, Known>();
  readonly #byBlock = new WeakMap<ArrayBufferLike, Encoded>();

  /**
   * Returns `messages` encoded for an event stream, by calling `encode`. If there is just one message and it
   * is large, the result is cached, and other streams reuse it.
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
