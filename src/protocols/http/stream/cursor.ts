/**
 * Encodes an event stream's cursor: an event id, plus suffixes for state that the position does not capture.
 * The client sends the cursor back when it reconnects, so no node has to store that state. The suffixes need
 * no escaping in URLs or headers (RFC 3986, 2.3).
 */

const SUFFIXES = /(?:~(?:retained|open|end)){1,3}$/;

/**
 * Marks a cursor to show that the client has not yet received all retained messages, so that they are sent
 * again after a reconnect.
 */
export function withRetainedToCome(id: string): string {
  return `${id}~retained`;
}

/**
 * Marks a cursor to show that a stream with `until=end` has not ended. A stream that starts right after an
 * earlier end message has that message's id as its cursor, so without the suffix a reconnect would get 204.
 */
export function withEndToCome(id: string): string {
  return `${id}~open`;
}

/**
 * Marks a cursor to show that a stream with `until=end` has ended. The suffix stays valid even after
 * retention removes the end message or the topic is deleted.
 */
export function withEndReached(id: string): string {
  return `${id}~end`;
}

export interface Cursor {
  readonly id: string;
  readonly isRetainedToCome: boolean;
  /**
   * Whether a stream with `until=end` has ended. It is "unknown" for a plain message id, because that message
   * may be the end message.
   */
  readonly end: "reached" | "to come" | "unknown";
}

export function readCursor(text: string): Cursor {
  const [suffixes = ""] = SUFFIXES.exec(text) ?? [];
  const otherEnd = suffixes === "" ? "unknown" : "to come";
  return {
    id: text.slice(0, text.length - suffixes.length),
    isRetainedToCome: suffixes.includes("~retained"),
    end: suffixes.includes("~end") ? "reached" : otherEnd,
  };
}
