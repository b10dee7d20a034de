/**
 * Remembers how much of a user's overdraft each of its latest clients has caused. A client that reconnects with many
 * short queues is thereby as far ahead as one with a single long queue.
 */
import { LRUCache } from "lru-cache";

const CLIENTS_MAX = 256;
/** An overdraft is repaid with at least half of the user's rate, so a share takes at most twice its size to repay. */
const REPAYMENT_FACTOR = 2;

export class OverdraftShares {
  /** The monotonic time at which each client's share is repaid. */
  readonly #repaidAtMs = new LRUCache<string, number>({ maxSize: CLIENTS_MAX, sizeCalculation: () => 1 });

  of(client: string, nowMs: number): number {
    return Math.max(0, (this.#repaidAtMs.peek(client) ?? nowMs) - nowMs) / REPAYMENT_FACTOR;
  }

  add(client: string, costMs: number, nowMs: number): void {
    this.#repaidAtMs.set(client, nowMs + REPAYMENT_FACTOR * (this.of(client, nowMs) + costMs));
  }
}
