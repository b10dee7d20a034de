/**
 * The first replies to the latest requests that had an idempotency key. A process cannot tell a reply from a publish to an invented
 * name, so the user who has sent most loses first.
 */
import { packed, unpacked } from "../../base/codec/owned-copy.js";
import { limits } from "../../base/limits/limits.js";
import type { Clock } from "../../base/runtime/clock.js";
import { bodyBytes, type Reply } from "../../state-machine/effects.js";

/** An entry with its topic, beside the reply's own bytes. */
const ENTRY_BYTES = 256;
/** Users whose replies differ by less count as equal, so that age decides among many devices. */
const STEP_BYTES = 4_096;
/** Older replies go first, or users that have long been silent would keep their shares. */
const WANTED_MS = 10 * 60_000;
/** A full table frees this share at once, so that the ranking is rare. */
const FREED_SHARE = 1 / 8;

interface Kept extends Readonly<Record<keyof Reply, string>> {
  readonly user: string;
  readonly bytes: number;
  readonly atMs: number;
}

export class RecentReplies {
  readonly #clock: Pick<Clock, "monotonicMs">;
  /** By topic, the oldest first. */
  readonly #kept = new Map<string, Kept>();
  #bytes = 0;

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** `user` is the responder. */
  add(topic: string, reply: Reply, user: string): void {
    const { payload, contentType, properties } = reply;
    const bytes = ENTRY_BYTES + user.length + contentType.length + bodyBytes(reply);
    const { recentReplyBytesMax: bytesMax } = limits;
    if (bytes > bytesMax / 2 || this.#kept.has(topic)) return;
    const atMs = this.#clock.monotonicMs();
    if (this.#bytes + bytes > bytesMax) this.#shrinkTo(bytesMax * (1 - FREED_SHARE) - bytes, atMs);
    const body = { payload: packed(payload), contentType, properties: packed(properties) };
    this.#kept.set(topic, { user, bytes, atMs, ...body });
    this.#bytes += bytes;
  }

  get(topic: string): Reply | undefined {
    const kept = this.#kept.get(topic);
    if (kept === undefined) return undefined;
    const { payload, contentType, properties } = kept;
    return { payload: unpacked(payload), contentType, properties: unpacked(properties) };
  }

  /**
   * Evicts replies until they fit. Expired ones go first, then the oldest of the user who stores most, so that one busy user cannot
   * evict the others'.
   */
  #shrinkTo(bytesMax: number, nowMs: number): void {
    const sent = new Map<string, number>();
    const ranked = [...this.#kept].reverse().map(([topic, { user, bytes, atMs }]) => {
      const fromHere = (sent.get(user) ?? 0) + bytes;
      sent.set(user, fromHere);
      return { topic, bytes, rank: nowMs - atMs > WANTED_MS ? bytesMax : Math.floor(fromHere / STEP_BYTES) };
    });
    for (const { topic, bytes } of ranked.reverse().sort((a, b) => b.rank - a.rank)) {
      if (this.#bytes <= bytesMax) return;
      this.#kept.delete(topic);
      this.#bytes -= bytes;
    }
  }
}
