/**
 * Conflates a latest-value stream in the app while its client is slow. If the app stopped reading, its
 * kernel would keep acknowledging, and a node on another host would fill the socket with outdated rounds.
 */
import { eventsIn } from "./upstream.ts";

/** The size of the waiting events at which the app stops reading from the node. */
const PENDING_BYTES_MAX = 1024 * 1024;
/** Captures the topic of a message that has an id, as JSON text. */
const TOPIC = /^id: .+\ndata: \{"id":"[^"]*","topic":(".*?"),"offset":/;

/** The events that wait for the client, in the order of their ids. */
class PendingEvents {
  bytes = 0;
  /** Messages are keyed by topic. Other events have a unique key, so that nothing replaces them. */
  readonly #events = new Map<string | symbol, string>();

  add(text: string): void {
    for (const slice of eventsIn(text)) {
      // Copy the event, because a substring would keep its whole chunk in memory.
      const event = Buffer.from(`${slice}\n\n`, "latin1").toString("latin1");
      const key = TOPIC.exec(event)?.[1] ?? Symbol();
      this.bytes += event.length - (this.#events.get(key)?.length ?? 0);
      this.#events.delete(key);
      this.#events.set(key, event);
    }
  }

  take(): string {
    const text = [...this.#events.values()].join("");
    this.#events.clear();
    this.bytes = 0;
    return text;
  }
}

/**
 * Passes the whole events in `texts` to `send`. While a promise from `send` is pending, it keeps reading, and
 * keeps only the newest message of each topic. It settles only after the last `send` has.
 */
export async function sendConflated(
  texts: AsyncIterable<string>,
  send: (text: string) => Promise<void> | undefined,
): Promise<void> {
  const pending = new PendingEvents();
  let sending: Promise<void> | undefined;
  let hasFailed = false;
  const start = (text: string): void => {
    sending = text === "" ? undefined : send(text)?.then(() => start(pending.take()));
    sending?.catch(() => {
      hasFailed = true;
    });
  };
  try {
    for await (const text of texts) {
      if (sending === undefined) start(text);
      else pending.add(text);
      if (hasFailed || pending.bytes >= PENDING_BYTES_MAX) await sending;
    }
  } finally {
    while (sending !== undefined) await sending;
  }
}
