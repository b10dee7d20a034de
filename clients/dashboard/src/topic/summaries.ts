/**
 * Builds one-line summaries of JSON payloads for the message list. Fields whose values change between
 * messages come first.
 */
import {
  changingPaths,
  type FieldsByPath,
  sortByInterest,
} from "../../../../src/base/readings/changing-fields.ts";
import { flattenJsonFields } from "../../../../src/base/readings/fields.ts";
import type { Stored } from "./pages.ts";

const PAYLOAD_CHARACTERS_MAX = 2_048;
const LINE_CHARACTERS = 240;

/**
 * A cache of each message's parsed fields. The list is refreshed every second, mostly with the same messages.
 */
const parsed = new WeakMap<Stored, FieldsByPath>();

function fieldsIn(message: Stored): FieldsByPath {
  const { payload = "" } = message;
  const text = payload.length <= PAYLOAD_CHARACTERS_MAX && /^\s*\{/.test(payload) ? payload : "";
  const fields = parsed.get(message) ?? flattenJsonFields(text, 2 * PAYLOAD_CHARACTERS_MAX) ?? new Map();
  parsed.set(message, fields);
  return fields;
}

/**
 * Returns a one-line summary for each message whose payload is a small JSON object with several fields. All
 * summaries for a topic list the fields in the same order.
 */
export function summariesOf(messages: readonly Stored[]): ReadonlyMap<Stored, string> {
  const byTopic = new Map<string, Stored[]>(messages.map(({ topic }) => [topic, []]));
  for (const message of messages) if (fieldsIn(message).size > 1) byTopic.get(message.topic)?.push(message);
  const briefs = new Map<Stored, string>();
  for (const ofTopic of byTopic.values()) {
    const payloads = ofTopic.map(fieldsIn);
    const paths = sortByInterest(
      new Set(payloads.flatMap((fields) => [...fields.keys()])),
      changingPaths(payloads),
    );
    const places = new Map(paths.map((path, at) => [path, at]));
    for (const message of ofTopic) {
      const line = [...fieldsIn(message)]
        .sort(([one], [other]) => (places.get(one) ?? 0) - (places.get(other) ?? 0))
        .map((field) => field.join(": "))
        .join(", ");
      briefs.set(message, line.length > LINE_CHARACTERS ? `${line.slice(0, LINE_CHARACTERS)}…` : line);
    }
  }
  return briefs;
}
