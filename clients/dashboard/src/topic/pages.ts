/**
 * Helpers for reading stored messages in pages of bounded size. The caller supplies the function that makes
 * the requests.
 */
import type { Envelope, HistoryPage } from "../../../js/src/wire.ts";

export type Stored = Envelope;

export interface Page extends HistoryPage {
  /**
   * The event id up to which the node scanned its stored messages to fill this page. If this is the last
   * page, the dashboard polls for new messages after this id.
   */
  readonly position: string;
}

/** Fetches one page of the stored or retained messages of the selected topic or filter. */
export type ReadPage = (
  route: "messages" | "retained",
  query: Readonly<Record<string, string | number>>,
) => Promise<Page>;

/**
 * Returns the position (the global sequence number) with which an event id starts. Other clients must treat
 * ids as opaque, but the dashboard ships with the node.
 */
export const positionOf = (id: string): number => Number.parseInt(id, 10);

/** Returns the approximate size of a message in a response, in bytes. */
export const weightOf = ({ payload, payloadBase64 }: Stored): number =>
  (payload ?? payloadBase64 ?? "").length;

export function meanWeightOf(messages: readonly Stored[]): number {
  return messages.reduce((sum, message) => sum + weightOf(message), 0) / Math.max(1, messages.length);
}

/** Returns how many messages of size `messageBytes` fit into `bytes`, clamped between 1 and `most`. */
export function countWithin(bytes: number, messageBytes: number, most: number): number {
  return Math.max(1, Math.min(most, Math.floor(bytes / Math.max(1, messageBytes))));
}

/**
 * Fetches the newest `count` messages, or fewer if they do not fit in one response.
 *
 * The node cuts an oversized response off at the end, where the newest messages are. So this repeats the
 * request with smaller counts until nothing is cut off. The result's `asked` is the last count tried.
 */
export async function newestPage(read: ReadPage, count: number): Promise<Page & { readonly asked: number }> {
  for (let asked = count; ;) {
    const page = await read("messages", { last: asked });
    if (page.next === null || asked === 1) return { ...page, asked };
    asked = Math.max(1, Math.floor(page.messages.length / 2));
  }
}
