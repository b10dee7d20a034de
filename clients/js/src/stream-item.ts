/** Types and helpers for the items and cursors of a stream. */
import type { MessageRecord } from "./message.js";
import type * as Wire from "./wire.js";

/**
 * A range of messages that retention removed before they could be read. It lies between the event ids `after`
 * and `resumedAt`, both exclusive.
 */
export interface Gap extends Wire.Gap {
  /**
   * Whether retention has left the topic with no messages to read. It is reported only to a subscription with
   * `until: "end"`. The final message that would end that subscription may have been removed, so it could
   * wait forever.
   */
  readonly nothingLeft?: boolean;
}

/**
 * One event of an SSE subscription: a message, or a notice such as a heartbeat. If it has an `id`, the
 * subscription can be resumed from there. It must be plain data, because events are posted to other browser
 * tabs.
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
   * An SSE `id:` line without a message. It gives the event id from which the client can resume. This event
   * is yielded only on request (`tellsPlaces`), and never on a connection that browser tabs share.
   */
  | { readonly kind: "place"; readonly id: string }
  /**
   * The node is closing the connection on purpose, to test whether the client is still alive. The client
   * library answers by reconnecting, and does not pass this event to the application.
   */
  | { readonly kind: "renewal"; readonly id?: undefined }
  /**
   * The last event of a subscription. "deleted" means that its one topic was deleted. "end" means that a
   * subscription with `until: "end"` has reached the message published with `end`.
   */
  | { readonly kind: "deleted" | "end"; readonly id?: undefined };

/**
 * Appended to the event id from which a subscription resumes, to say that the client has not received the
 * retained messages yet. The node then sends those first. It omits any that were published after that id,
 * because the resumed stream delivers them anyway.
 */
export const RETAINED_PENDING = "~retained";

/**
 * Returns whether this event shows that all the retained messages at the start of a subscription have
 * arrived. They are sent first and have no SSE id, so a heartbeat or a message with an id means that they are
 * complete.
 */
export function endsRetained({ kind, id }: StreamItem): boolean {
  if (kind === "place") return !id.includes(RETAINED_PENDING);
  return kind === "idle" || (kind === "message" && id !== undefined);
}

export function isLast({ kind }: StreamItem): boolean {
  return kind === "deleted" || kind === "end";
}

/**
 * Returns the sequence number with which an event id starts, or 0 for "earliest". For anything else, such as
 * "live", it returns `NaN`, which is neither before nor after any id.
 */
export function positionIn(id: string): number {
  return id === "earliest" ? 0 : Number.parseInt(id, 10);
}

/**
 * Where a subscription starts: at the next published message ("live"), at the oldest stored message
 * ("earliest"), or `after` an event id. `isFresh` means that the client library fetched that id from a node
 * moments ago.
 */
export type Cursor = "live" | "earliest" | { readonly after: string; readonly isFresh?: true };

/** Converts the `from` option (`earliest`, an event id, or `undefined` for live) to a cursor. */
export function cursorOf(from: string | undefined): Cursor {
  if (from === undefined) return "live";
  return from === "earliest" ? from : { after: from };
}
