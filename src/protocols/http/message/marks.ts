/**
 * Reads and writes the two MQTT 5 user properties that affect event streams: `jangada-event` sets a message's
 * SSE event name, and `jangada-end` flags the final message. Any publisher can set them to any text, so the
 * event name is validated again when it is read.
 */

import { invalid } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { isPrintable, utf8Bytes } from "../../../base/topic-names/topic-name.ts";
import { buildMessageProperties, readMessageProperties } from "../../../state-machine/message-properties.ts";

const EVENT_PROPERTY = "jangada-event";
const END_PROPERTY = "jangada-end";

/**
 * Event names that publishers may not use: the node's own events, and the `error` and `open` events of
 * `EventSource`.
 */
const RESERVED: ReadonlySet<string> = new Set([
  "gap",
  "deleted",
  "binary",
  "position",
  "end",
  "error",
  "open",
]);
/**
 * Matches the Unicode line and paragraph separators, which some line readers, including Python's, treat as
 * line breaks.
 */
const SEPARATORS = /[\u2028\u2029]/;

export interface Marks {
  /** The SSE event name, or `null` if the message has none. */
  readonly event: string | null;
  readonly end: boolean;
}

type UserProperties = readonly (readonly [string, string])[];

const NO_MARKS: Marks = Object.freeze({ event: null, end: false });

/**
 * Returns whether a name is allowed in an SSE `event:` field. Surrounding spaces are forbidden because some
 * parsers trim them, so " gap" could imitate the reserved "gap" event.
 */
export function isEventName(name: string): boolean {
  const isWhole = name !== "" && name === name.trim() && name.isWellFormed();
  const isOneLine = isPrintable(name) && !SEPARATORS.test(name);
  return isWhole && isOneLine && utf8Bytes(name) <= limits.topicBytesMax && !RESERVED.has(name);
}

/**
 * Validates and returns an event name, or throws `invalid_request`. `field` names the parameter or JSON field
 * for the error message.
 */
export function checkedEventName(name: unknown, field: string): string {
  if (typeof name === "string" && isEventName(name)) return name;
  const rule =
    typeof name === "string" && RESERVED.has(name)
      ? `cannot be "${name}": streams and browsers use the names ${[...RESERVED].join(", ")} themselves`
      : `is a name of 1 to ${limits.topicBytesMax} bytes, without line breaks, control characters or spaces around it`;
  throw invalid(`${field} ${rule}`);
}

/**
 * Reads the event name and end-of-stream flag from user properties. If a property repeats, the first is used.
 * An invalid event name is ignored.
 */
export function marksIn(userProperties: UserProperties): Marks {
  const event = userProperties.find(([name]) => name === EVENT_PROPERTY)?.[1];
  const end = userProperties.find(([name]) => name === END_PROPERTY)?.[1];
  return { event: event !== undefined && isEventName(event) ? event : null, end: end === "true" };
}

/** Reads the event name and end-of-stream flag from encoded MQTT 5 properties. */
export function marksOf(properties: Uint8Array): Marks {
  return properties.length === 0 ? NO_MARKS : marksIn(readMessageProperties(properties).userProperties);
}

function replaced(pairs: UserProperties, name: string, value: string): UserProperties {
  return [...pairs.filter(([other]) => other !== name), [name, value]];
}

/**
 * Sets the event name and end-of-stream flag in encoded MQTT 5 properties. A property that already has the
 * right value is not moved. Throws `invalid_request` if the result exceeds the property limits.
 */
export function withMarks(properties: Uint8Array, { event, end }: Marks): Uint8Array {
  const values = readMessageProperties(properties);
  const present = marksIn(values.userProperties);
  let { userProperties } = values;
  if (event !== null && event !== present.event)
    userProperties = replaced(userProperties, EVENT_PROPERTY, event);
  if (end && !present.end) userProperties = replaced(userProperties, END_PROPERTY, "true");
  if (userProperties === values.userProperties) return properties;
  const marked = buildMessageProperties({ ...values, userProperties });
  if (userProperties.length <= limits.userPropertiesMax && marked.length <= limits.messagePropertiesBytesMax)
    return marked;
  const most = `${limits.userPropertiesMax} user properties of ${limits.messagePropertiesBytesMax} bytes`;
  throw invalid(`a message has at most ${most}, its event and its end among them`);
}
