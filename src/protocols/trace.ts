/**
 * Propagates W3C Trace Context. A publish's `traceparent` and `tracestate` headers are stored as user
 * properties of the same names, and become headers again in webhook requests. The node records no spans, so
 * it does not add itself to the trace.
 */
import type { IncomingMessage } from "node:http";
import * as z from "zod";
import { limits } from "../base/limits/limits.ts";
import type { OutgoingMessage } from "../state-machine/message.ts";
import {
  buildMessageProperties,
  EMPTY_PROPERTIES,
  readMessageProperties,
} from "../state-machine/message-properties.ts";

type Pairs = readonly (readonly [string, string])[];

const PARENT = "traceparent";
const STATE = "tracestate";

/**
 * Matches a valid `traceparent`: version, trace id, parent id and flags. Later versions may append fields.
 * Commas are rejected, because they indicate a repeated header.
 */
const VALID_PARENT =
  /^(?!ff|00.{54})[\da-f]{2}-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2}(?:-[\x21-\x2b\x2d-\x7e]{0,200})?$/;
const VALID_MEMBER = /^[a-z\d][a-z\d_*/@-]{0,255}=[\x20-\x3c\x3e-\x7e]{1,256}$/;
const MEMBERS_MAX = 32;
/**
 * The maximum length of a propagated `tracestate`. W3C Trace Context asks for at least this much to be kept,
 * and for long entries to be dropped first.
 */
const STATE_LENGTH_MAX = 512;
const LONG_MEMBER = 128;

export const traceHeaderSchemas = {
  [PARENT]: z
    .string()
    .optional()
    .describe(
      "The W3C Trace Context parent, stored as a user property of the message. A malformed value is ignored.",
    ),
  [STATE]: z
    .string()
    .optional()
    .describe("The W3C Trace Context state, stored as a user property if `traceparent` is valid."),
};

export function isTraceName(name: string): boolean {
  return name === PARENT || name === STATE;
}

/** Validates a `tracestate` value and truncates it to `STATE_LENGTH_MAX`. Returns "" if it is malformed. */
function checkedState(text: string): string {
  const members = text
    .split(",")
    .map((member) => member.trim())
    .filter((member) => member !== "");
  if (members.length > MEMBERS_MAX || !members.every((member) => VALID_MEMBER.test(member))) return "";
  // Drop long entries first. If there are none, the index is -1, so `splice` drops the last entry.
  while (members.join().length > STATE_LENGTH_MAX)
    members.splice(
      members.findLastIndex(({ length }) => length > LONG_MEMBER),
      1,
    );
  return members.join();
}

function checkedTrace(parent: string, state: string): Pairs {
  if (!VALID_PARENT.test(parent)) return [];
  const pairs: Pairs = [
    [PARENT, parent],
    [STATE, checkedState(state)],
  ];
  return pairs.filter(([, value]) => value !== "");
}

/**
 * Copies an HTTP request's `traceparent` and `tracestate` headers into the user properties of its messages,
 * unless a message has its own. A header is left out if it would exceed the size limit for properties,
 * `tracestate` first.
 *
 * Do not use the returned messages to detect a duplicate request. Each retry has a new `traceparent`, so only
 * the original messages are the same each time.
 */
export function withTrace(
  { headers }: Pick<IncomingMessage, "headers">,
  messages: readonly OutgoingMessage[],
): readonly OutgoingMessage[] {
  const parent = headers[PARENT];
  if (typeof parent !== "string") return messages;
  const trace = checkedTrace(parent, String(headers[STATE] ?? ""));
  const usedBytes = messages.reduce((bytes, { properties }) => bytes + properties.length, 0);
  const availableBytes = (limits.batchPropertiesBytesMax - usedBytes) / messages.length;
  const additions = trace.map((pair) =>
    buildMessageProperties({ ...EMPTY_PROPERTIES, userProperties: [pair] }),
  );
  // Maps a message's encoded properties to their copy with the W3C trace context added. Messages that share
  // one properties buffer thus share one copy too.
  const traced = new Map<Uint8Array, Uint8Array>();
  return messages.map((message) => {
    const properties =
      traced.get(message.properties) ?? extended(message.properties, additions, availableBytes);
    traced.set(message.properties, properties);
    return { ...message, properties };
  });
}

/**
 * Returns a message's encoded properties, `own`, with the W3C trace properties in `additions` appended as far
 * as they fit. At most `availableBytes` are added. A message that already has trace properties is left as it
 * is.
 */
function extended(own: Uint8Array, additions: readonly Uint8Array[], availableBytes: number): Uint8Array {
  const { userProperties } = readMessageProperties(own);
  if (userProperties.some(([name]) => isTraceName(name))) return own;
  const bytesMax = Math.min(own.length + availableBytes, limits.messagePropertiesBytesMax);
  let properties = own;
  for (const [nth, addition] of additions.entries()) {
    if (
      userProperties.length + nth >= limits.userPropertiesMax ||
      properties.length + addition.length > bytesMax
    )
      break;
    properties = Buffer.concat([properties, addition]);
  }
  return properties;
}

/**
 * Returns a message's trace context as HTTP headers. The values are validated again, because a user property
 * can hold any text.
 */
export function traceHeaders({
  properties,
}: Pick<OutgoingMessage, "properties">): Readonly<Record<string, string>> {
  const { userProperties } = readMessageProperties(properties);
  const joined = (wanted: string): string =>
    userProperties.flatMap(([name, value]) => (name === wanted ? [value] : [])).join();
  return Object.fromEntries(checkedTrace(joined(PARENT), joined(STATE)));
}
