/**
 * Limits the searches for `jangada-last` that one user has at a time, because each reads all the messages that it counts. A connection
 * has one search at most, which bounds those that wait.
 */
import { FairQueue } from "../../../common/fair-queue.js";

/** A search for more messages is long. Short ones have a queue of their own, so that a device does not wait behind an export. */
const SHORT_MESSAGES_MAX = 200;

export class Searches {
  readonly #short = new FairQueue(Number.POSITIVE_INFINITY, 4);
  readonly #long = new FairQueue(Number.POSITIVE_INFINITY, 1);

  /** `last` is Infinity for a search by time alone, which reads no messages. */
  run(user: string, last: number, search: () => Promise<number>): Promise<number> {
    return (Number.isFinite(last) && last > SHORT_MESSAGES_MAX ? this.#long : this.#short).run(user, search);
  }
}
