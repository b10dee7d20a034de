/**
 * A view of the message store for clients and consumers. It moves each message's expiry earlier by any
 * downtime that log time has not counted since the message was stored. Reads for edges bypass this view,
 * because an edge makes the same adjustment itself.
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
 * Returns a function to call after each log entry or snapshot. That function calls `onChange` if newly
 * recorded downtime has changed the messages' expiry times.
 */
export function watchExpiries(replica: Holder, onChange: () => void): () => void {
  let seenMs = 0;
  return () => {
    const { lastStopMs } = replica.machine.missedDowntime;
    if (lastStopMs !== seenMs) onChange();
    seenMs = lastStopMs;
  };
}
