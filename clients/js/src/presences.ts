/** Maintains the list of who is online, based on the retained messages that match a set of filters. */

import type { ConnectionState } from "./follow.js";
import { type MessageRecord, TopicMessage } from "./message.js";
import { pause } from "./retry.js";
import type { Cursor, StreamItem } from "./stream-item.js";

export interface Presence {
  readonly topic: string;
  /**
   * The name of the user who is present. It is empty for an unauthenticated client, and for a retained
   * message that is not in the broker's presence format.
   */
  readonly user: string;
  readonly since: Date;
  /**
   * The data that the online client passed in its subscription's `info` option. If a device announced itself
   * by publishing its own retained message, this is that message's payload as text.
   */
  readonly info: string | null;
}

export interface PresenceSource {
  /**
   * Reads the current list of online clients, which is stored as retained messages, and passes each message
   * to `onRetained`. Resolves with the event id from which to subscribe to changes in the list, or with
   * `undefined` if aborted.
   */
  snapshot(onRetained: (record: MessageRecord) => void, onOpen: () => void): Promise<Cursor | undefined>;
  changes(
    cursor: Cursor,
    signal: AbortSignal,
    onConnection: (state: ConnectionState) => void,
  ): AsyncIterable<StreamItem>;
}

/**
 * Yields the full list of online clients, longest online first, at the start and after each change.
 *
 * Changes arrive as messages, and missing one could leave an offline client listed. The whole list is
 * therefore reloaded after a disconnect, or if retention has removed unread messages.
 */
export async function* presenceLists(
  source: PresenceSource,
  signal: AbortSignal,
  onConnection: (state: ConnectionState) => void,
): AsyncGenerator<readonly Presence[], void, void> {
  while (!signal.aborted) {
    const present = new Map<string, Presence>();
    const apply = (record: MessageRecord): boolean => {
      if (record.payload === "") return present.delete(record.topic);
      present.set(record.topic, presenceIn(new TopicMessage(record)));
      return true;
    };
    const list = (): Presence[] =>
      [...present.values()].sort((a, b) => a.since.getTime() - b.since.getTime());
    const cursor = await source.snapshot(apply, () => present.clear());
    if (cursor === undefined) return;
    yield list();
    const round = new AbortController();
    const end = (): void => round.abort();
    let waitMs = 0;
    const watch = (state: ConnectionState): void => {
      onConnection(state);
      if (state.state === "open") return;
      waitMs = state.retryInMs;
      end();
    };
    signal.addEventListener("abort", end);
    try {
      if (signal.aborted) return;
      for await (const item of source.changes(cursor, round.signal, watch)) {
        if (item.kind === "gap") break;
        if (item.kind === "message" && item.record.retain === true && apply(item.record)) yield list();
      }
    } finally {
      signal.removeEventListener("abort", end);
    }
    await pause(waitMs, signal);
  }
}

function presenceIn(message: TopicMessage): Presence {
  const { topic } = message;
  try {
    const { user, since, info }: Readonly<Record<string, unknown>> = JSON.parse(message.text());
    if (typeof user === "string" && typeof since === "number" && (typeof info === "string" || info === null))
      return { topic, user, since: new Date(since), info };
  } catch {
    // The broker announces an online client with a JSON payload, but a client may also publish its own
    // announcement in any format. This one is not the broker's JSON, so return it as plain text.
  }
  return { topic, user: "", since: message.publishedAt, info: message.text() };
}
