/**
 * The message store as clients and consumers read it: each expiry is reduced by the downtime that the log's time
 * has missed since the message was stored. The feed reads the store itself, because an edge has its own view.
 */
import type { Machine } from "../state-machine/machine.js";
import type { MessageStore, ReadPage } from "../store/message-store.js";

type ReadStore = Pick<
  MessageStore,
  "lastPosition" | "read" | "readRecent" | "pageBytes" | "scan" | "startOfPast" | "stats" | "trimmedThrough"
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
    startOfPast: (...asked) => store.startOfPast(...asked),
    stats: (...asked) => store.stats(...asked),
    trimmedThrough: (...asked) => store.trimmedThrough(...asked),
  };
}

/** Returns a check for after each entry or snapshot, which calls `onChange` if the view's expiries have changed. */
export function watchExpiries(replica: Holder, onChange: () => void): () => void {
  let seenMs = 0;
  return () => {
    const { lastStopMs } = replica.machine.missedDowntime;
    if (lastStopMs !== seenMs) onChange();
    seenMs = lastStopMs;
  };
}
