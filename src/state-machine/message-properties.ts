/**
 * Converts a message's MQTT 5 properties (`OutgoingMessage.properties`) between wire form and values. Between
 * MQTT clients they pass unparsed.
 */

import { JangadaError } from "../base/errors.ts";
import { plainAscii } from "../base/fields/ascii.ts";
import { limits } from "../base/limits/limits.ts";

export const NO_PROPERTIES: Uint8Array = new Uint8Array(0);

export interface MessageProperties {
  /** Payload Format Indicator (MQTT 5.0, 3.3.2.3.2): 1 says that the payload is UTF-8. */
  readonly payloadFormat: 0 | 1;
  /** The MQTT Response Topic, or "" if there is none. */
  readonly responseTopic: string;
  /** The MQTT Correlation Data, which may be empty, or `null` if it is absent. */
  readonly correlationData: Uint8Array | null;
  /**
   * The MQTT User Properties, in their original order. A name may appear more than once (MQTT-3.3.2-17,
   * 3.3.2-18).
   */
  readonly userProperties: readonly (readonly [name: string, value: string])[];
}

export const EMPTY_PROPERTIES: MessageProperties = {
  payloadFormat: 0,
  responseTopic: "",
  correlationData: null,
  userProperties: [],
};

/**
 * The user property with a timestamp that time series queries use instead of the time at which the message
 * was stored.
 */
export const TIME_PROPERTY = "jangada-time";
/** The user property that holds the original due time of a delayed message that was published late. */
export const DUE_PROPERTY = "jangada-due";
/** The user property that marks a message that was queued at a remote broker until a bridge connected. */
export const BACKLOG_PROPERTY = "jangada-backlog";

const PAYLOAD_FORMAT_INDICATOR = 0x01;
const RESPONSE_TOPIC = 0x08;
const CORRELATION_DATA = 0x09;
const USER_PROPERTY = 0x26;

/** The maximum size of a property value, because length prefixes have 16 bits (MQTT 5.0, 1.5.4). */
const FIELD_BYTES_MAX = 0xffff;

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/**
 * Decodes a message's MQTT 5 properties from the bytes that represent them in a PUBLISH packet. The bytes
 * were validated on arrival, so malformed ones throw `JangadaError` `internal`.
 */
export function readMessageProperties(bytes: Uint8Array): MessageProperties {
  if (bytes.length === 0) return EMPTY_PROPERTIES;
  let at = 0;
  let payloadFormat: 0 | 1 = 0;
  let responseTopic = "";
  let correlationData: Uint8Array | null = null;
  const userProperties: [string, string][] = [];
  const field = (): Uint8Array => {
    const start = at + 2;
    const end = start + (((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0));
    if (end > bytes.length) throw damaged();
    at = end;
    return bytes.subarray(start, end);
  };
  while (at < bytes.length) {
    const id = bytes[at];
    at += 1;
    if (id === PAYLOAD_FORMAT_INDICATOR && at < bytes.length) {
      payloadFormat = bytes[at] === 1 ? 1 : 0;
      at += 1;
    } else if (id === RESPONSE_TOPIC) responseTopic = decoder.decode(field());
    else if (id === CORRELATION_DATA) correlationData = field();
    else if (id === USER_PROPERTY) userProperties.push([decoder.decode(field()), decoder.decode(field())]);
    else throw damaged();
  }
  return { payloadFormat, responseTopic, correlationData, userProperties };
}

/** The bytes that precede the value of the user property `jangada-time`, if it is shorter than 256 bytes. */
const TIME_PREFIX = Uint8Array.of(
  USER_PROPERTY,
  0,
  TIME_PROPERTY.length,
  ...encoder.encode(TIME_PROPERTY),
  0,
);

/** The most decimal digits that an integer can have and always fit in a JavaScript number without rounding. */
const EXACT_DIGITS = 15;

/**
 * Returns the offset of the value of `jangada-time`, if that property comes first in the encoded properties
 * from `start` up to `end`, and otherwise -1. The byte before the value is its length.
 */
function timeValueAt(bytes: Uint8Array, start: number, end: number): number {
  const at = bytes[start] === PAYLOAD_FORMAT_INDICATOR ? start + 2 : start;
  if (at + TIME_PREFIX.length >= end) return -1;
  for (let nth = 0; nth < TIME_PREFIX.length; nth += 1) if (bytes[at + nth] !== TIME_PREFIX[nth]) return -1;
  return at + TIME_PREFIX.length + 1;
}

/**
 * Returns the first `jangada-time` in a message's encoded properties, or `null` if there is none. A time
 * series calls this for every message, so it decodes nothing else if that property comes first.
 */
export function timePropertyIn(bytes: Uint8Array): string | null {
  if (bytes.length === 0) return null;
  const at = timeValueAt(bytes, 0, bytes.length);
  const text = at === -1 ? null : plainAscii(bytes, at, at + (bytes[at - 1] ?? 0));
  if (text !== null) return text;
  return readMessageProperties(bytes).userProperties.find(([name]) => name === TIME_PROPERTY)?.[1] ?? null;
}

/**
 * Reads the usual `jangada-time` without making a string: a whole number that is the first of the properties
 * from `start` up to `end`. Returns `null` in any other case, which needs `timePropertyIn`.
 */
export function wholeTimePropertyIn(bytes: Uint8Array, start: number, end: number): number | null {
  const from = timeValueAt(bytes, start, end);
  const length = from === -1 ? 0 : (bytes[from - 1] ?? 0);
  if (length === 0 || length > EXACT_DIGITS) return null;
  let number = 0;
  for (let at = from; at < from + length; at += 1) {
    const digit = (bytes[at] ?? 0) - 0x30;
    if (digit < 0 || digit > 9) return null;
    number = 10 * number + digit;
  }
  return number;
}

/**
 * Encodes a message's MQTT 5 properties as they appear in a PUBLISH packet. Throws `invalid_request` for
 * ill-formed text, NUL, or a field above 65,535 bytes. The caller enforces
 * `limits.messagePropertiesBytesMax`.
 */
export function buildMessageProperties(properties: MessageProperties): Uint8Array {
  const { payloadFormat, responseTopic, correlationData, userProperties } = properties;
  const parts: Uint8Array[] = [];
  const field = (value: Uint8Array): void => {
    if (value.length > FIELD_BYTES_MAX) throw unfit("is longer than 65,535 bytes");
    parts.push(Uint8Array.of(value.length >> 8, value.length & 255), value);
  };
  if (payloadFormat === 1) parts.push(Uint8Array.of(PAYLOAD_FORMAT_INDICATOR, 1));
  if (responseTopic !== "") {
    parts.push(Uint8Array.of(RESPONSE_TOPIC));
    field(utf8(responseTopic));
  }
  if (correlationData !== null) {
    parts.push(Uint8Array.of(CORRELATION_DATA));
    field(correlationData);
  }
  for (const [name, value] of userProperties) {
    parts.push(Uint8Array.of(USER_PROPERTY));
    field(utf8(name));
    field(utf8(value));
  }
  return joined(parts);
}

/**
 * Encodes properties that have only `jangada-time`. An import does this for millions of readings, so it
 * avoids the allocations of `buildMessageProperties`.
 */
export function timeProperties(timeMs: number): Uint8Array {
  const value = String(timeMs);
  const bytes = new Uint8Array(5 + TIME_PROPERTY.length + value.length);
  bytes[0] = USER_PROPERTY;
  let at = 1;
  for (const text of [TIME_PROPERTY, value]) {
    bytes[at + 1] = text.length;
    for (let i = 0; i < text.length; i += 1) bytes[at + 2 + i] = text.charCodeAt(i);
    at += 2 + text.length;
  }
  return bytes;
}

/**
 * Returns the encoded properties with a user property added, replacing any of the same name. Returns them
 * unchanged if they cannot be parsed or the result would exceed the limits.
 */
export function withUserProperty(properties: Uint8Array, name: string, value: string): Uint8Array {
  try {
    const own = readMessageProperties(properties);
    const userProperties = [
      ...own.userProperties.filter(([other]) => other !== name),
      [name, value] as const,
    ];
    const built = buildMessageProperties({ ...own, userProperties });
    const fits =
      userProperties.length <= limits.userPropertiesMax && built.length <= limits.messagePropertiesBytesMax;
    return fits ? built : properties;
  } catch {
    // Leave malformed properties unchanged instead of throwing. This runs while a Raft log entry is applied,
    // so an exception would crash every node, and again each time a node replays the entry.
    return properties;
  }
}

function utf8(text: string): Uint8Array {
  if (!text.isWellFormed() || text.includes("\0")) throw unfit("has NUL or an unpaired surrogate");
  return encoder.encode(text);
}

function joined(parts: readonly Uint8Array[]): Uint8Array {
  if (parts.length === 0) return NO_PROPERTIES;
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    bytes.set(part, at);
    at += part.length;
  }
  return bytes;
}

function damaged(): JangadaError {
  return new JangadaError("internal", "a message's properties are damaged");
}

function unfit(what: string): JangadaError {
  return new JangadaError("invalid_request", `a property of the message ${what}`);
}
