/**
 * The marks of a message: the name of its event, and whether it is the last of a stream. They are stored as MQTT 5 user
 * properties, so any publisher can write any text there, and a name is checked again when it is read. Pure.
 */

import { invalid } from "../../../base/errors.js";
import { limits } from "../../../base/limits/limits.js";
import { isPrintable, utf8Bytes } from "../../../base/topic-names/topic-name.js";
import { buildMessageProperties, readMessageProperties } from "../../../state-machine/message-properties.js";

const EVENT_PROPERTY = "jangada-event";
const END_PROPERTY = "jangada-end";

/** The node's own events, and the two that an `EventSource` fires about its connection. */
const RESERVED: ReadonlySet<string> = new Set([
  "gap",
  "deleted",
  "binary",
  "position",
  "end",
  "error",
  "open",
]);
/** Some readers of lines, Python's among them, also break at these. */
const SEPARATORS = /[\u2028\u2029]/;

export interface Marks {
  /** `null` for an unnamed message. */
  readonly event: string | null;
  readonly end: boolean;
}

type UserProperties = readonly (readonly [string, string])[];

const NO_MARKS: Marks = Object.freeze({ event: null, end: false });

/** Whether a text may follow `event:`. Parsers disagree about spaces around a name, so " gap" could pass for "gap". */
export function isEventName(name: string): boolean {
  const isWhole = name !== "" && name === name.trim() && name.isWellFormed();
  const isOneLine = isPrintable(name) && !SEPARATORS.test(name);
  return isWhole && isOneLine && utf8Bytes(name) <= limits.topicBytesMax && !RESERVED.has(name);
}

/** Returns a publisher's name for an event, or throws `invalid_request`. `field` is its place, as the publisher writes it. */
export function checkedEventName(name: unknown, field: string): string {
  if (typeof name === "string" && isEventName(name)) return name;
  const rule =
    typeof name === "string" && RESERVED.has(name)
      ? `cannot be "${name}": streams and browsers use the names ${[...RESERVED].join(", ")} themselves`
      : `is a name of 1 to ${limits.topicBytesMax} bytes, without line breaks, control characters or spaces around it`;
  throw invalid(`${field} ${rule}`);
}

/** The first property of each name counts. A message with a name that is not allowed is unnamed. */
export function marksIn(userProperties: UserProperties): Marks {
  const event = userProperties.find(([name]) => name === EVENT_PROPERTY)?.[1];
  const end = userProperties.find(([name]) => name === END_PROPERTY)?.[1];
  return { event: event !== undefined && isEventName(event) ? event : null, end: end === "true" };
}

/** Takes properties in wire form. */
export function marksOf(properties: Uint8Array): Marks {
  return properties.length === 0 ? NO_MARKS : marksIn(readMessageProperties(properties).userProperties);
}

function replaced(pairs: UserProperties, name: string, value: string): UserProperties {
  return [...pairs.filter(([other]) => other !== name), [name, value]];
}

/** Adds marks to properties in wire form; those that are already so stay in their place. Throws `invalid_request`. */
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
