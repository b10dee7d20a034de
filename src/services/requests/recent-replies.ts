/**
 * Caches the first reply to each recent request that had an idempotency key, so that a retry gets the same
 * reply.
 *
 * A client could flood the cache by publishing to made-up reply topics. When the cache is full, the user with
 * the most cached bytes therefore loses replies first.
 */
import { fromLatin1, toLatin1 } from "../../base/codec/owned-copy.ts";
import { limits } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { Reply } from "../../state-machine/effects.ts";
import { bodyBytes } from "../../state-machine/message.ts";

/** The estimated memory overhead of a cache entry and its topic, excluding the reply itself. */
const ENTRY_BYTES = 256;
/**
 * When the reply cache is full, the user with the most cached bytes loses replies first. Each user's bytes
 * are rounded down to a multiple of this size for that comparison. Users with similar usage therefore tie,
 * and the oldest of their replies goes first.
 */
const STEP_BYTES = 4_096;
/**
 * When the reply cache is full, replies older than this are evicted first. Eviction otherwise targets the
 * users with the most cached bytes, so the few replies of an inactive user would stay forever.
 */
const WANTED_MS = 10 * 60_000;
/** The fraction of a full cache that is evicted at once, so that entries rarely need to be ranked. */
const EVICTION_RATIO = 1 / 8;

interface CachedReply extends Readonly<Record<keyof Reply, string>> {
  readonly user: string;
  readonly bytes: number;
  readonly atMs: number;
}

export class RecentReplies {
  readonly #clock: Pick<Clock, "monotonicMs">;
  /** The cached replies, keyed by reply topic, oldest first. */
  readonly #cache = new Map<string, CachedReply>();
  #bytes = 0;

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /**
   * Caches a reply, unless it is too large or its topic already has one. `user` is the user who sent the
   * reply.
   */
  add(topic: string, reply: Reply, user: string): void {
    const { payload, contentType, properties } = reply;
    const bytes = ENTRY_BYTES + user.length + contentType.length + bodyBytes(reply);
    const { recentReplyBytesMax: bytesMax } = limits;
    if (bytes > bytesMax / 2 || this.#cache.has(topic)) return;
    const atMs = this.#clock.monotonicMs();
    if (this.#bytes + bytes > bytesMax) this.#shrinkTo(bytesMax * (1 - EVICTION_RATIO) - bytes, atMs);
    const body = { payload: toLatin1(payload), contentType, properties: toLatin1(properties) };
    this.#cache.set(topic, { user, bytes, atMs, ...body });
    this.#bytes += bytes;
  }

  get(topic: string): Reply | undefined {
    const cached = this.#cache.get(topic);
    if (cached === undefined) return undefined;
    const { payload, contentType, properties } = cached;
    return { payload: fromLatin1(payload), contentType, properties: fromLatin1(properties) };
  }

  /**
   * Evicts replies until the cache fits in `bytesMax`. Expired replies are evicted first, then the oldest
   * replies of the user with the most cached bytes, so that one busy user cannot evict everyone else's.
   */
  #shrinkTo(bytesMax: number, nowMs: number): void {
    const sent = new Map<string, number>();
    const ranked = [...this.#cache].reverse().map(([topic, { user, bytes, atMs }]) => {
      const fromHere = (sent.get(user) ?? 0) + bytes;
      sent.set(user, fromHere);
      return { topic, bytes, rank: nowMs - atMs > WANTED_MS ? bytesMax : Math.floor(fromHere / STEP_BYTES) };
    });
    for (const { topic, bytes } of ranked.reverse().sort((a, b) => b.rank - a.rank)) {
      if (this.#bytes <= bytesMax) return;
      this.#cache.delete(topic);
      this.#bytes -= bytes;
    }
  }
}
