/**
 * Limits how many searches for "the last N messages" each user may run at once. They are expensive, because
 * they read all N messages. Further searches wait in a queue, which holds at most one per connection.
 */
import { FairQueue } from "../../../common/fair-queue.ts";

/**
 * The maximum number of messages for which a history search counts as short. Short searches have their own
 * queue, so that a device does not wait behind a bulk export.
 */
const SHORT_MESSAGES_MAX = 200;

export class HistorySearches {
  readonly #short = new FairQueue(Number.POSITIVE_INFINITY, 4);
  readonly #long = new FairQueue(Number.POSITIVE_INFINITY, 1);

  /**
   * Runs `search`, which finds where a client's requested past messages begin, once `user` has few enough
   * searches running. `last` is the number of messages requested. Infinity means that only a start time was
   * given, which is a cheap search.
   */
  run(user: string, last: number, search: () => Promise<number>): Promise<number> {
    return (Number.isFinite(last) && last > SHORT_MESSAGES_MAX ? this.#long : this.#short).run(user, search);
  }
}
