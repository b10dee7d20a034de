/** Types and helpers for the items and cursors of a stream. */
import type { MessageRecord } from "./message.js";
import type * as Wire from "./wire.js";

/**
 * A range of messages that retention removed before they could be read. It lies between the event ids `after`
 * and `resumedAt`, both exclusive.
 */
export interface Gap extends Wire.Gap {
  /**
   * Whether retention has removed all of the topic's remaining messages. Set only for a subscription with
   * `until: "end"`, because the final message that it waits for may have been among them.
   */
  readonly nothingLeft?: boolean;
}

/**
 * One event of a subscription: a message, or a notice such as a heartbeat. `id`, if present, is the event id
 * from which to resume after it. Events are plain data, so they can be posted to other browser tabs.
 */
export type StreamItem =
  /** The SSE connection has opened. It will deliver the messages that follow the event id `id`. */
  | { readonly kind: "open"; readonly id: string | undefined }
  | { readonly kind: "message"; readonly id: string | undefined; readonly record: MessageRecord }
  | { readonly kind: "gap"; readonly id: string | undefined; readonly gap: Gap }
  /**
   * A heartbeat, which the node sends after several seconds without messages. It confirms that every message
   * up to the event id `upTo` has been sent.
   */
  | { readonly kind: "idle"; readonly id?: undefined; readonly upTo: string }
  /**
   * An SSE `id:` line without a message, which advances the point from which to resume. It is reported only
   * if the request sets `tellsPlaces`, because browser tabs do not share these events.
   */
  | { readonly kind: "place"; readonly id: string }
  /**
   * The node is closing the connection, and expects the client to prove that it is alive by reconnecting. The
   * reconnect logic consumes this event, so subscribers never see it.
   */
  | { readonly kind: "renewal"; readonly id?: undefined }
  /**
   * The last event of a subscription. "deleted" means that its one topic was deleted. "end" means that a
   * subscription with `until: "end"` has reached the message published with `end`.
   */
  | { readonly kind: "deleted" | "end"; readonly id?: undefined };

/**
 * A suffix for the event id from which a subscription resumes. It tells the node that the client still needs
 * the retained messages. Those published after that id are sent only as ordinary messages, so none arrives
 * twice.
 */
export const RETAINED_PENDING = "~retained";

/**
 * Returns whether this event proves that the node has finished sending a subscription's initial retained
 * messages. A heartbeat does, for example, and so does a message with an SSE id.
 */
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
 * (`earliest`), or after an event id. `isFresh` marks an id that a node has only just supplied, as opposed to
 * one saved earlier.
 */
export type Cursor = "live" | "earliest" | { readonly after: string; readonly isFresh?: true };

/** Converts the `from` option (`earliest`, an event id, or `undefined` for live) to a cursor. */
export function cursorOf(from: string | undefined): Cursor {
  if (from === undefined) return "live";
  return from === "earliest" ? from : { after: from };
}
