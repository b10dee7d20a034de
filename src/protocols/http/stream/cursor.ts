/**
 * Builds and parses the cursor from which a client resumes an event stream: an event id with optional
 * suffixes. For example, `~retained` means that the client has not received all retained messages yet.
 *
 * The client sends the cursor back when it reconnects, so no node has to store that state. The suffixes need
 * no escaping in URLs or headers (RFC 3986, 2.3).
 */

const SUFFIXES = /(?:~(?:retained|open|end)){1,3}$/;

/**
 * Appends `~retained` to an SSE event id, meaning that the client has not yet received all retained messages.
 * If it reconnects with this id, they are sent again.
 */
export function withRetainedToCome(id: string): string {
  return `${id}~retained`;
}

/**
 * Appends `~open` to an SSE event id. It is used for `?until=end` streams, which stop at a message flagged as
 * final, and means that the client is still waiting for that message.
 *
 * For example, a stream may start right after an old final message, whose id thus becomes the client's last
 * event id. If the client reconnected with the plain id, the server would see the flag and wrongly treat the
 * stream as finished.
 */
export function withEndToCome(id: string): string {
  return `${id}~open`;
}

/**
 * Appends `~end` to an SSE event id, meaning that the client's `?until=end` stream has delivered its final
 * message. On a reconnect, the server thus knows that the stream is complete, even if the message or its
 * topic has been deleted.
 */
export function withEndReached(id: string): string {
  return `${id}~end`;
}

export interface Cursor {
  readonly id: string;
  readonly isRetainedToCome: boolean;
  /**
   * Whether the client of an `?until=end` stream has received the message flagged as final, according to the
   * suffix of its last event id. Without a suffix it is "unknown", and the message with that id must be
   * checked.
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
