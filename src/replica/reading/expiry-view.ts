/**
 * Wraps the message store so that reads return expiry times that account for downtime. Expiry is measured on
 * the cluster's replicated clock, which may stand still while the whole cluster is down. If that clock missed
 * an hour, messages from before the outage would live an hour too long. Their expiry times are therefore
 * moved an hour earlier.
 *
 * Edge servers are sent uncorrected messages, and apply the correction themselves.
 */
import type { Machine } from "../../state-machine/machine.ts";
import type { ReadableStore, ReadPage } from "../../store/message-store.ts";

type ReadStore = Omit<ReadableStore, "qos0Messages">;

interface Holder {
  readonly machine: Pick<Machine, "missedDowntime">;
}

export function expiryView(store: ReadStore, replica: Holder): ReadStore {
  const current = (page: ReadPage): ReadPage => {
    const messages = replica.machine.missedDowntime.current(page.messages);
    return messages === page.messages ? page : { ...page, messages };
  };
  return {
    get lastPosition(): number {
      return store.lastPosition;
    },
    read: (query) => store.read(query).then(current),
    readRecent: (query) => {
      const page = store.readRecent(query);
      return page && current(page);
    },
    pageBytes: (...asked) => store.pageBytes(...asked),
    startOfHistory: (...asked) => store.startOfHistory(...asked),
    stats: (...asked) => store.stats(...asked),
    trimmedThrough: (...asked) => store.trimmedThrough(...asked),
  };
}

/**
 * Returns a function to call after each log entry or snapshot. That function calls `onChange` if the expiry
 * times of stored messages have been corrected. For example, if the cluster finds that its clock stood still
 * during an hour-long outage, older messages expire an hour earlier on that clock.
 */
export function watchExpiries(replica: Holder, onChange: () => void): () => void {
  let seenMs = 0;
  return () => {
    const { lastStopMs } = replica.machine.missedDowntime;
    if (lastStopMs !== seenMs) onChange();
    seenMs = lastStopMs;
  };
}
