/**
 * Divides the memory for everything that grows with the number of filter sets times the number of topics or
 * messages. Reaching one of these totals makes delivery slower, and loses nothing.
 */

/** The size of an array element, including spare capacity. */
export const REFERENCE_BYTES = 12;

export interface FanoutShares {
  /** The queues of all topic brokers. Beyond it, the subscribers of a long queue read from the store. */
  readonly queueBytes: number;
  /** The position lists of all latest-value rounds. Beyond it, a large round waits for others to end. */
  readonly listBytes: number;
  /** The changed topics that all latest-value groups note. Beyond it, a round searches for them. */
  readonly notedBytes: number;
  /** Each of the three caches of matches between filters and topics. Beyond it, the cache is emptied. */
  readonly cacheBytes: number;
  /** Each of the two caches of large filter sets whose subscribers have left. Beyond it, a set is built again. */
  readonly idleBytes: number;
}

export function fanoutShares(totalBytes: number): FanoutShares {
  return {
    queueBytes: totalBytes / 4,
    listBytes: totalBytes / 4,
    notedBytes: totalBytes / 4,
    cacheBytes: totalBytes / 16,
    idleBytes: totalBytes / 32,
  };
}
