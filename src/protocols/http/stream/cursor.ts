/**
 * A reader's cursor: an event id, and suffixes for what the position alone does not tell. The reader brings them back
 * with its reconnect, so no node has to remember it. They need no escaping in URLs or headers (RFC 3986, 2.3).
 */

const SUFFIXES = /(?:~(?:retained|open|end)){1,3}$/;

/** The reader lacks retained messages, so they are sent again after a reconnect. */
export function withRetainedToCome(id: string): string {
  return `${id}~retained`;
}

/**
 * The stream has not reached its end. One that begins right after an earlier end has that message's id as its place, and
 * its reconnect would else be answered 204.
 */
export function withEndToCome(id: string): string {
  return `${id}~open`;
}

/** The stream has ended. This holds even after retention has removed its last message, or the topic was deleted. */
export function withEndReached(id: string): string {
  return `${id}~end`;
}

export interface Cursor {
  readonly id: string;
  readonly isRetainedToCome: boolean;
  /** "unknown" for the plain id of a message, which may have been the last. */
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
