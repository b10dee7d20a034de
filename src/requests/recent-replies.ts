/** The first replies to the latest requests that had an idempotency key. */
import { packed, unpacked } from "../commands/codec/owned-copy.js";
import { limits } from "../limits/limits.js";
import { bodyBytes, type Reply } from "../state-machine/effects.js";

/** An entry with its topic, beside the reply's own bytes. */
const ENTRY_BYTES = 256;

type Generation = Map<string, Readonly<Record<keyof Reply, string>>>;

export class RecentReplies {
  /** When the newer one is full, the older one is dropped whole. */
  #newer: Generation = new Map();
  #older: Generation = new Map();
  #newerBytes = 0;

  add(topic: string, reply: Reply): void {
    const { payload, contentType, properties } = reply;
    const bytes = ENTRY_BYTES + contentType.length + bodyBytes(reply);
    const bytesMax = limits.recentReplyBytesMax / 2;
    if (bytes > bytesMax || this.#newer.has(topic) || this.#older.has(topic)) return;
    if (this.#newerBytes + bytes > bytesMax) {
      this.#older = this.#newer;
      this.#newer = new Map();
      this.#newerBytes = 0;
    }
    this.#newer.set(topic, { payload: packed(payload), contentType, properties: packed(properties) });
    this.#newerBytes += bytes;
  }

  get(topic: string): Reply | undefined {
    const kept = this.#newer.get(topic) ?? this.#older.get(topic);
    return kept && { ...kept, payload: unpacked(kept.payload), properties: unpacked(kept.properties) };
  }
}
