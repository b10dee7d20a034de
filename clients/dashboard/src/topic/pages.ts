/** Pages of stored messages, their sizes, and the newest one. It has no I/O of its own. */
import type { Envelope, HistoryPage } from "../../../js/src/wire.js";

export type Stored = Envelope;

export interface Page extends HistoryPage {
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
