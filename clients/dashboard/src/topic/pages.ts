/** Reads pages of stored messages: the newest, those after a place, and those before one. It has no I/O of its own. */
import type { MessageRecord } from "../../../js/src/message.js";

export type Stored = MessageRecord;

export interface Page {
  /** Oldest first. */
  readonly messages: readonly Stored[];
  /** Where the next page begins; `null` on the last one. */
  readonly next: string | null;
  readonly gap?: object;
  /** The event id up to which the node has looked. */
  readonly position: string;
}

/** Asks a route for the topic or filter of the page. */
export type ReadPage = (
  route: "messages" | "retained",
  query: Readonly<Record<string, string | number>>,
) => Promise<Page>;

/** An event id begins with its position. Other clients must not rely on that, but the node serves this one itself. */
export const positionOf = (id: string): number => Number.parseInt(id, 10);
const idAt = (position: number, sample: string): string => sample.replace(/^\d+/, String(position));

/** About the bytes that a message takes in an answer. */
export const weightOf = ({ payload, payloadBase64 }: Stored): number =>
  (payload ?? payloadBase64 ?? "").length;

export function meanWeightOf(messages: readonly Stored[]): number {
  return messages.reduce((sum, message) => sum + weightOf(message), 0) / Math.max(1, messages.length);
}

/** How many messages of this size fit into `bytes`: one at least, `most` at most. */
export function countWithin(bytes: number, messageBytes: number, most: number): number {
  return Math.max(1, Math.min(most, Math.floor(bytes / Math.max(1, messageBytes))));
}

/** The newest messages: `count`, or fewer if so many do not fit into a page, which would then lack the very newest. */
export async function newestPage(read: ReadPage, count: number): Promise<Page & { readonly asked: number }> {
  for (let asked = count; ; ) {
    const page = await read("messages", { last: asked });
    if (page.next === null || asked === 1) return { ...page, asked };
    asked = Math.max(1, Math.floor(page.messages.length / 2));
  }
}

/** Each step is a request. A click on "Older" goes on from where the search has stopped. */
const SEARCH_STEPS_MAX = 40;

/**
 * Up to `count` messages before the event id `before`, oldest first. History is only read forwards, and `last` moves
 * with each publish, so this reads ranges of positions: a wider one after a sparse one, a narrower one if it overflows.
 * `before` of the result is where to go on, or `null` at the oldest message.
 */
export async function olderPage(
  read: ReadPage,
  before: string,
  count: number,
): Promise<{ readonly messages: readonly Stored[]; readonly before: string | null }> {
  let found: readonly Stored[] = [];
  let through = positionOf(before) - 1;
  let span = count;
  for (let step = 0; step < SEARCH_STEPS_MAX && through > 0 && found.length < count; step += 1) {
    const after = Math.max(0, through - span);
    const page = await read("messages", { after: idAt(after, before), limit: count });
    if (page.next !== null && positionOf(page.next) < through) {
      span = Math.ceil((through - after) / 3);
      continue;
    }
    const inRange = page.messages.filter(({ id }) => positionOf(id) <= through);
    found = [...inRange, ...found];
    through = after;
    span = Math.ceil(span * Math.min(4, Math.max(1, count / (2 * inRange.length))));
  }
  const messages = found.slice(-count);
  if (found.length > count) return { messages, before: messages[0]?.id ?? null };
  return { messages, before: through > 0 ? idAt(through + 1, before) : null };
}
