/**
 * Lets a presence list show verified users without the `publisher` permission. Anyone who may write a presence
 * topic can retain a payload with another user's name, so a reader cannot trust the payload. The node only
 * confirms a name that the message already shows, in its topic or as its payload's `user`.
 */
import * as z from "zod";
import type { StoredMessage } from "../../../state-machine/message.ts";

/** Larger payloads are not parsed. The broker's own announcement is smaller, even if all of it is escaped. */
const PARSED_BYTES_MAX = 16 * 1_024;
const WORD_CHARACTER = /[\p{L}\p{N}]/u;
const DECODER = new TextDecoder();

export const presenceUserQuery = {
  presenceUser: z
    .boolean()
    .optional()
    .describe(
      "Adds `presenceUser` to the JSON records of retained messages. Requires no further permission.",
    ),
};

export const presenceUserSchema = z
  .string()
  .optional()
  .describe(
    "The user who published this retained message, if its topic or its payload's `user` has that name, and otherwise empty. Present only with `presenceUser=true`, and only if a publisher was recorded.",
  );

/** Returns the JSON field `presenceUser` with its leading comma, or "" if the message has none. */
export function presenceUserField({ publisher, retain, topic, payload }: StoredMessage): string {
  if (!retain || publisher === null || payload.length === 0) return "";
  const user = publisher.kind === "client" ? publisher.user : "";
  const isShown = user !== "" && (hasWord(topic.name, user) || claimedUser(payload) === user);
  return `,"presenceUser":${JSON.stringify(isShown ? user : "")}`;
}

/** Returns whether `word` is a level of `topic`, or a delimited part of one, as with the grant `user-%u`. */
function hasWord(topic: string, word: string): boolean {
  for (let at = topic.indexOf(word); at !== -1; at = topic.indexOf(word, at + 1)) {
    const neighbours = topic.charAt(at - 1) + topic.charAt(at + word.length);
    if (!WORD_CHARACTER.test(neighbours)) return true;
  }
  return false;
}

function claimedUser(payload: Uint8Array): unknown {
  if (payload.length > PARSED_BYTES_MAX) return undefined;
  try {
    return JSON.parse(DECODER.decode(payload))?.user;
  } catch {
    return undefined;
  }
}
