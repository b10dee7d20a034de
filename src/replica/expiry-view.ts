/**
 * Wraps the message store to correct expiry times on reading. The cluster's replicated clock can miss time
 * during which the whole cluster was down, so messages stored before then must expire that much earlier.
 * Reads on behalf of edge servers bypass this wrapper, because they make the same correction themselves.
 */
import type { Machine } from "../state-machine/machine.js";
import type { MessageStore, ReadPage } from "../store/message-store.js";

type ReadStore = Pick<
  MessageStore,
  | "lastPosition"
  | "read"
  | "readRecent"
  | "pageBytes"
  | "scan"
  | "startOfHistory"
  | "stats"
  | "trimmedThrough"
>;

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
    scan: async (...asked) => store.scan?.(...asked) ?? [],
    startOfHistory: (...asked) => store.startOfHistory(...asked),
    stats: (...asked) => store.stats(...asked),
    trimmedThrough: (...asked) => store.trimmedThrough(...asked),
  };
}

/**
 * Detects when the expiry times of stored messages shift, which happens when the cluster records downtime
 * that its clock had missed. Call the returned function after each log entry or snapshot; it calls `onChange`
 * after such a shift.
 */
export function watchExpiries(replica: Holder, onChange: () => void): () => void {
  let seenMs = 0;
  return () => {
    const { lastStopMs } = replica.machine.missedDowntime;
    if (lastStopMs !== seenMs) onChange();
    seenMs = lastStopMs;
  };
}
