/** The list of who is present: the retained messages of some filters, kept up to date. */

import type { ConnectionState } from "./follow.js";
import { type MessageRecord, TopicMessage } from "./message.js";
import { pause } from "./retry.js";
import type { Cursor, StreamItem } from "./stream-item.js";

export interface Presence {
  readonly topic: string;
  /** Empty without a login. */
  readonly user: string;
  readonly since: Date;
  /** Of a retained message that no node has made, such as that of a device with a will: its text. */
  readonly info: string | null;
}

export interface PresenceSource {
  /** Gives each retained message to `onRetained`, and resolves with the place after them; with nothing once aborted. */
  snapshot(onRetained: (record: MessageRecord) => void, onOpen: () => void): Promise<Cursor | undefined>;
  changes(
    cursor: Cursor,
    signal: AbortSignal,
    onConnection: (state: ConnectionState) => void,
  ): AsyncIterable<StreamItem>;
}

/**
 * The whole list at first and after each change, oldest first. It is read anew after a lost connection or a gap, since
 * the message of a departure may have been removed by then.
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
    // Any client with the right may publish here.
  }
  return { topic, user: "", since: message.publishedAt, info: message.text() };
}
