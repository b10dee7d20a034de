/** Handles a chunk of a node's stream as a whole, which is much cheaper than handling each event. */
import { hasSecretRecord, publicRecords } from "./events.ts";

const ID_FIELD = "id: ";

/**
 * Returns the whole events in `text` without private fields, and with each id replaced by the result of
 * `idOf`. Returns `undefined`, without calling `idOf`, unless they are all visible messages that have an id.
 */
export function signMessages(
  text: string,
  idOf: (cursor: string) => string,
  withPublisher = false,
): string | undefined {
  if (hasSecretRecord(text)) return undefined;
  const events = publicRecords(text, withPublisher);
  /** The text between the ids, alternating with the ids. */
  const parts: string[] = [];
  let copied = 0;
  for (let start = 0; start < events.length;) {
    const idEnd = events.indexOf("\n", start);
    const dataEnd = events.indexOf("\n", idEnd + 1);
    // A field's first letter identifies it, because SSE has only `id`, `data`, `event` and `retry`.
    if (events[start] !== "i" || events[idEnd + 1] !== "d" || events[dataEnd + 1] !== "\n") return undefined;
    parts.push(events.slice(copied, start + ID_FIELD.length), events.slice(start + ID_FIELD.length, idEnd));
    copied = idEnd;
    start = dataEnd + 2;
  }
  parts.push(events.slice(copied));
  for (let at = 1; at < parts.length; at += 2) parts[at] = idOf(parts[at] ?? "");
  return parts.join("");
}
