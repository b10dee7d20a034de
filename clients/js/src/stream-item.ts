/** The items of a stream, and positions in it. */
import type { MessageRecord } from "./message.js";
import type * as Wire from "./wire.js";

/** Messages that were trimmed before they could be read: those above `after` and below `resumedAt`, both event ids. */
export interface Gap extends Wire.Gap {
  /** With `until: "end"`: the topic has no later message, so its end may be among the removed ones. */
  readonly nothingLeft?: boolean;
}

/** `id`, if present, is the reader's cursor after the item. Items can be posted to other tabs. */
export type StreamItem =
  /** A node serves the stream, from here on. */
  | { readonly kind: "open"; readonly id: string | undefined }
  | { readonly kind: "message"; readonly id: string | undefined; readonly record: MessageRecord }
  | { readonly kind: "gap"; readonly id: string | undefined; readonly gap: Gap }
  /** Everything up to the event id `upTo` has been sent, and nothing for some seconds. */
  | { readonly kind: "idle"; readonly id?: undefined; readonly upTo: string }
  /** An id without an event. Only for a reader that asks, since they are not shared between tabs. */
  | { readonly kind: "place"; readonly id: string }
  /** The node ends this connection only to see the reader come back. `resuming` does that, and does not pass the item on. */
  | { readonly kind: "renewal"; readonly id?: undefined }
  /** The stream's only topic was deleted, or `until` is reached: nothing follows. */
  | { readonly kind: "deleted" | "end"; readonly id?: undefined };

/**
 * The suffix of an event id whose retained messages are pending. Those published after the id come in the
 * stream instead, so none comes twice.
 */
export const RETAINED_PENDING = "~retained";

/** Whether the item shows that no retained message is still to come. */
export function endsRetained({ kind, id }: StreamItem): boolean {
  if (kind === "place") return !id.includes(RETAINED_PENDING);
  return kind === "idle" || (kind === "message" && id !== undefined);
}

export function isLast({ kind }: StreamItem): boolean {
  return kind === "deleted" || kind === "end";
}

/** The position in an event id; `earliest` is 0. `NaN` if unknown, so that every comparison is false. */
export function positionIn(id: string): number {
  return id === "earliest" ? 0 : Number.parseInt(id, 10);
}

/**
 * Where a reader begins: at the next message published, at the oldest stored one, or after an event id. `isFresh`: a node
 * has just given that id.
 */
export type Cursor = "live" | "earliest" | { readonly after: string; readonly isFresh?: true };

/** The cursor for `earliest`, an event id, or nothing. */
export function cursorOf(from: string | undefined): Cursor {
  if (from === undefined) return "live";
  return from === "earliest" ? from : { after: from };
}
