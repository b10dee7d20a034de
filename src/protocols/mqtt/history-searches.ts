/**
 * Limits each user's concurrent searches for the last N messages (`jangada-last`), because a search reads
 * every message that it counts. A connection has at most one search, which bounds the queue.
 */
import { FairQueue } from "../../../common/fair-queue.js";

/**
 * The maximum number of messages for which a history search counts as short. Short searches have their own
 * queue, so that a device does not wait behind a bulk export.
 */
const SHORT_MESSAGES_MAX = 200;

export class HistorySearches {
  readonly #short = new FairQueue(Number.POSITIVE_INFINITY, 4);
  readonly #long = new FairQueue(Number.POSITIVE_INFINITY, 1);

  /**
   * Runs `search` when the user's concurrency limit allows. `last` is the number of messages requested, or
   * Infinity for a search by time alone, which reads no messages.
   */
  run(user: string, last: number, search: () => Promise<number>): Promise<number> {
    return (Number.isFinite(last) && last > SHORT_MESSAGES_MAX ? this.#long : this.#short).run(user, search);
  }
}
