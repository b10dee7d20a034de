/**
 * The event id of a reader who has not had all retained messages yet. It says both where the stream goes on and that they come once more: one who
 * loses the connection among them asks with nothing but this id. Pure.
 */

/**
 * Marks the event id of a client that lacks retained messages, so that they are sent again after a reconnect. Needs no
 * escaping in URLs or headers (RFC 3986, 2.3).
 */
const STILL_TO_COME = "~retained";

export function withRetainedToCome(id: string): string {
  return `${id}${STILL_TO_COME}`;
}

/** Splits an event id from the mark of `withRetainedToCome`. */
export function readCursor(id: string): { readonly id: string; readonly isRetainedToCome: boolean } {
  const isRetainedToCome = id.endsWith(STILL_TO_COME);
  return { id: isRetainedToCome ? id.slice(0, -STILL_TO_COME.length) : id, isRetainedToCome };
}
