/** Reads the messages at known positions with few reads, instead of one for each. */
import type { StoredMessage } from "../state-machine/message.ts";
import type { ReadPage, ReadQuery } from "./message-store.ts";

/** How many messages a page may have for each one that is wanted. Others of the same topics lie between those. */
const READ_PER_PLACE_MAX = 8;

/** Where a message is stored. */
export interface MessagePlace {
  readonly topicId: number;
  readonly position: number;
}

/**
 * Returns the messages at `places` by position, without those that are no longer stored. Each call of `read`
 * gets the limit `bytesMax`.
 */
export async function readPositions(
  read: (query: ReadQuery) => Promise<ReadPage>,
  places: readonly MessagePlace[],
  bytesMax: number,
): Promise<ReadonlyMap<number, StoredMessage>> {
  const found = new Map<number, StoredMessage>();
  const wanted = new Set(places.map(({ position }) => position));
  let rest = [...places].sort((a, b) => a.position - b.position);
  let messagesMax = rest.length;
  for (let first = rest[0]; first !== undefined; first = rest[0]) {
    const { messages, next } = await read({
      topics: { ids: [...new Set(rest.map(({ topicId }) => topicId))] },
      after: first.position - 1,
      through: rest.at(-1)?.position ?? first.position,
      messagesMax,
      bytesMax,
    });
    const foundBefore = found.size;
    for (const message of messages) if (wanted.has(message.position)) found.set(message.position, message);
    rest = rest.filter(({ position }) => position > next);
    // Adapt the size of the next read: twice as many messages as were useful in this one. If the wanted
    // messages are far apart in the store, as retries often are, large reads would mostly load unwanted ones.
    messagesMax = Math.max(1, 2 * (found.size - foundBefore));
  }
  return found;
}

/**
 * Reads as many of the messages at `places` as one page of `bytesMax` covers. The result always has the first
 * place, and has `null` for a message that is no longer stored. Places before the first are left out.
 */
export async function readFirstPositions(
  read: (query: ReadQuery) => Promise<ReadPage>,
  places: readonly MessagePlace[],
  bytesMax: number,
): Promise<Map<number, StoredMessage | null>> {
  const found = new Map<number, StoredMessage | null>();
  const after = (places[0]?.position ?? 0) - 1;
  const later = places.filter(({ position }) => position > after);
  const { messages, next } = await read({
    topics: { ids: [...new Set(later.map(({ topicId }) => topicId))] },
    after,
    through: later.reduce((highest, { position }) => Math.max(highest, position), 0),
    messagesMax: READ_PER_PLACE_MAX * later.length,
    bytesMax,
  });
  for (const { position } of later) if (position <= Math.max(next, after + 1)) found.set(position, null);
  for (const message of messages) if (found.has(message.position)) found.set(message.position, message);
  return found;
}
