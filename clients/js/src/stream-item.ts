/** Types and helpers for the items and cursors of a stream. */
import type { MessageRecord } from "./message.js";
import type * as Wire from "./wire.js";

/**
 * A range of messages that retention removed before they could be read. It lies between the event ids `after`
 * and `resumedAt`, both exclusive.
 */
export interface Gap extends Wire.Gap {
  /**
   * Whether the topic has no messages after the gap, so that its end marker may have been removed too. Set
   * only with `until: "end"`.
   */
  readonly nothingLeft?: boolean;
}

/**
 * A message or control event in a stream. `id`, if present, is the reader's cursor after the item. Items are
 * plain data, so they can be posted to other tabs.
 */
export type StreamItem =
  /** A connection has opened, and the stream starts after `id`. */
  | { readonly kind: "open"; readonly id: string | undefined }
  | { readonly kind: "message"; readonly id: string | undefined; readonly record: MessageRecord }
  | { readonly kind: "gap"; readonly id: string | undefined; readonly gap: Gap }
  /**
   * A heartbeat: everything up to the event id `upTo` has been sent, and the stream has been idle for several
   * seconds.
   */
  | { readonly kind: "idle"; readonly id?: undefined; readonly upTo: string }
  /**
   * A cursor update without a message. It is yielded only on request, because these items are not shared
   * between tabs.
   */
  | { readonly kind: "place"; readonly id: string }
  /**
   * The node is closing the connection to check that the client is alive. `resuming` reconnects, and does not
   * yield this item.
   */
  | { readonly kind: "renewal"; readonly id?: undefined }
  /** The final item: the stream's only topic was deleted, or the `until` condition was met. */
  | { readonly kind: "deleted" | "end"; readonly id?: undefined };

/**
 * The event id suffix which means that the retained messages have yet to be delivered. Retained messages
 * published after that id arrive as normal stream messages instead, so none is delivered twice.
 */
export const RETAINED_PENDING = "~retained";

/** Returns whether the item shows that all retained messages have been delivered. */
export function endsRetained({ kind, id }: StreamItem): boolean {
  if (kind === "place") return !id.includes(RETAINED_PENDING);
  return kind === "idle" || (kind === "message" && id !== undefined);
}

export function isLast({ kind }: StreamItem): boolean {
  return kind === "deleted" || kind === "end";
}

/**
 * Returns the numeric position in an event id, or 0 for `earliest`. Returns `NaN` if there is no position, so
 * that every comparison is false.
 */
export function positionIn(id: string): number {
  return id === "earliest" ? 0 : Number.parseInt(id, 10);
}

/**
 * Where a subscriber starts: at the next published message (`live`), at the oldest stored message
 * (`earliest`), or after an event id. `isFresh` means that the id was just obtained from a node.
 */
export type Cursor = "live" | "earliest" | { readonly after: string; readonly isFresh?: true };

/** Converts the `from` option (`earliest`, an event id, or `undefined` for live) to a cursor. */
export function cursorOf(from: string | undefined): Cursor {
  if (from === undefined) return "live";
  return from === "earliest" ? from : { after: from };
}
