/** Types and helpers for the items and cursors of a stream. */
import { JangadaError } from "../base/errors.ts";
import type { MessageRecord } from "../messages/message.ts";
import type * as Wire from "../wire.ts";

/**
 * A range of messages that retention removed before they could be read. It lies between the event ids `after`
 * and `resumedAt`, both exclusive.
 */
export interface Gap extends Wire.Gap {
  /**
   * Whether retention has removed all of the topic's remaining messages. It is reported only to subscriptions
   * with `until: "end"`, which run until a message marked as the last one arrives. If that message was among
   * those removed, the subscription may never end.
   */
  readonly nothingLeft?: boolean;
}

/** Returns the error for a reader that has not said how to handle a gap. */
export function gapError({ after, resumedAt }: Gap): JangadaError {
  return new JangadaError(
    "no_longer_kept",
    `the messages after ${after} and up to ${resumedAt} are no longer stored: pass onGap to go on without them`,
  );
}

/** The changes that take a watch from one complete state to the next. */
export interface Round {
  readonly kind: "round";
  readonly id: string;
  /** Whether all earlier values are removed first. */
  readonly isReset: boolean;
  readonly records: readonly MessageRecord[];
  readonly removed: readonly string[];
  /** Identifies the whole resulting state. Only the first round of a resumed watch has it. */
  readonly checksum?: number | undefined;
  /** The write that the request asked about with `reach`, if the state includes it, or else if it is lost. */
  readonly reached?: string | undefined;
  readonly lost?: string | undefined;
}

/**
 * One event of an SSE subscription: a message, or a notice such as a heartbeat. If it has an `id`, the
 * subscription can be resumed from there. It must be plain data, because events are posted to other browser
 * tabs.
 */
export type StreamItem =
  /** The SSE connection has opened. It delivers the messages after `id`, of the topics that `scope` stands for. */
  | { readonly kind: "open"; readonly id: string | undefined; readonly scope?: string | undefined }
  | Round
  | { readonly kind: "message"; readonly id: string | undefined; readonly record: MessageRecord }
  | { readonly kind: "gap"; readonly id: string | undefined; readonly gap: Gap }
  /**
   * A heartbeat, which the node sends after several seconds without messages. It confirms that every message
   * up to the event id `upTo` has been sent.
   */
  | { readonly kind: "idle"; readonly id?: undefined; readonly upTo: string }
  /**
   * An SSE `id:` line without a message. It gives the event id from which the client can resume. It is
   * yielded only if the stream was opened with the `tellsPlaces` option.
   */
  | { readonly kind: "place"; readonly id: string }
  /**
   * The node is closing the connection on purpose, to test whether the client is still alive. The client
   * library answers by reconnecting, and does not pass this event to the application.
   */
  | { readonly kind: "renewal"; readonly id?: undefined }
  /**
   * The last event of a subscription. "deleted" means that its one topic was deleted. "end" means that a
   * subscription with `until: "end"` has reached the message published with `end`, or that a watch should list its
   * values first.
   */
  | { readonly kind: "deleted" | "end"; readonly id?: undefined };

/**
 * A suffix for the event id from which a subscription resumes. `ID~retained` asks the node for the retained
 * messages first, and then for all messages after `ID`. A retained message newer than `ID` would be in both
 * parts, so it is sent only in the second.
 */
export const RETAINED_PENDING = "~retained";

/**
 * Returns whether this event shows that a subscription has received all of its initial retained messages. The
 * node sends those before anything else, and without SSE ids. So the first heartbeat, or the first message
 * that has an id, comes after the last of them.
 */
export function endsRetained({ kind, id }: StreamItem): boolean {
  if (kind === "place") return !id.includes(RETAINED_PENDING);
  return kind === "idle" || (kind === "message" && id !== undefined);
}

export function isLast({ kind }: StreamItem): boolean {
  return kind === "deleted" || kind === "end";
}

/**
 * Returns the sequence number at the start of an event id, so that ids can be ordered. The special value
 * "earliest" gives 0. Other text, such as "live", gives `NaN`, which makes every `<` or `>` comparison false.
 */
export function positionIn(id: string): number {
  return id === "earliest" ? 0 : Number.parseInt(id, 10);
}

/**
 * Returns whether the event id `one` is at or before `other`. An id is a sequence number plus a suffix, which
 * changes when the cluster is restored from a backup. Ids with different suffixes cannot be ordered, so the
 * result is then false.
 */
export function isAtOrBefore(one: string, other: string): boolean {
  const restOf = (id: string): string => id.replace(/^\d+/, "");
  return restOf(one) === restOf(other) && positionIn(one) <= positionIn(other);
}

/**
 * Where a subscription starts: at the next published message ("live"), at the oldest stored message
 * ("earliest"), or `after` an event id.
 *
 * `isFresh` marks an id that a node reported moments ago. With so little to catch up on, the subscription can
 * use another browser tab's live connection instead of opening its own.
 */
export type Cursor = "live" | "earliest" | { readonly after: string; readonly isFresh?: true };

/** Converts the `from` option (`earliest`, an event id, or `undefined` for live) to a cursor. */
export function cursorOf(from: string | undefined): Cursor {
  if (from === undefined) return "live";
  return from === "earliest" ? from : { after: from };
}
