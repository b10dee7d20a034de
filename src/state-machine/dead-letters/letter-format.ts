/**
 * Converts between failed messages and dead letters. A dead letter is a copy of the failed message, with its
 * origin and the failure reason appended as user properties.
 */

import { limits } from "../../base/limits/limits.ts";
import { copyMessage, type MessageContent, type StoredMessage } from "../message.ts";
import { buildMessageProperties, readMessageProperties } from "../message-properties.ts";
import type { Publisher } from "../publisher.ts";
import type { CalendarView } from "../stream/calendar.ts";

/**
 * The names of the user properties that are appended to a dead letter to describe its origin. Stored dead
 * letters are read by index into this list, so the order must not change.
 */
export const ORIGIN = ["topic", "id", "offset", "timestamp", "attempts", "reason"].map(
  (name) => `jangada-${name}`,
);

/**
 * The MQTT user property that records when a dead letter's original request expires, so that it is not
 * redelivered later. MQTT's own message expiry would also hide the dead letter from operators.
 *
 * In a dead letter, this property comes before those in `ORIGIN`.
 */
export const EXPIRY = "jangada-expires-at";

/** A message as it was published, with its event id. */
export interface Original {
  readonly message: StoredMessage;
  readonly id: string;
}

/** The content of a dead letter. `publisher` is that of the original message, if it has one. */
export type Letter = MessageContent & { readonly publisher?: Publisher };

/** How often a message was tried, and why it failed. */
export interface Failure {
  readonly attempt: number;
  readonly reason: string;
  /** Whether the message had been a dead letter before. */
  readonly isRedriven: boolean;
  /** Set if the message's properties may exceed their limit although they describe no earlier failure. */
  readonly keepsProperties?: boolean;
}

export function letterOf(
  { message, id }: Original,
  { attempt, reason, isRedriven, keepsProperties }: Failure,
  calendar: CalendarView,
): Letter {
  const { topic, offset, timestampMs, payload, contentType, properties, publisher } = message;
  const values = [topic.name, id, offset, calendar.dateOf(timestampMs), attempt, reason];
  // Keep a dead letter's properties from growing forever. A dead letter can itself be consumed and fail, and
  // each failure appends properties that say where the message came from. Once the size limit is exceeded,
  // drop those of the previous failure before appending new ones.
  const isTooLong = !keepsProperties && properties.length > limits.messagePropertiesBytesMax;
  const own = readMessageProperties(
    isTooLong ? originalOf(message, calendar).message.properties : properties,
  );
  const origin = ORIGIN.map((name, at) => [name, String(values[at])] as const);
  // Choose the expiry time that applies if an operator later retries this dead letter. An ordinary message
  // gets 0, for no expiry, but a request with a Response Topic keeps its expiry time. A dead letter that was
  // retried and failed again (`isRedriven`) keeps the time chosen at its first failure.
  const expiresAtMs = own.responseTopic === "" && !isRedriven ? 0 : message.expiresAtMs;
  // A dead letter stores the original message's expiry time in a user property named `EXPIRY`, after the
  // publisher's own properties. It is omitted if there is no expiry, unless the publisher's last property
  // happens to have that name. That property would otherwise be misread as the expiry time.
  const hasExpiry = expiresAtMs !== 0 || own.userProperties.at(-1)?.[0] === EXPIRY;
  const expiry = hasExpiry ? [[EXPIRY, String(expiresAtMs && calendar.dateOf(expiresAtMs))] as const] : [];
  const userProperties = [...own.userProperties, ...expiry, ...origin];
  const content = { payload, contentType, properties: buildMessageProperties({ ...own, userProperties }) };
  return publisher === null ? content : { ...content, publisher };
}

/**
 * Reconstructs the original message from a dead letter. The result keeps the dead letter's position and topic
 * id.
 */
export function originalOf(letter: StoredMessage, calendar: CalendarView): Original {
  const all = readMessageProperties(letter.properties);
  const [name = "", id = "", offset, timestamp] = all.userProperties
    .slice(-ORIGIN.length)
    .map(([, value]) => value);
  const userProperties = all.userProperties.slice(0, -ORIGIN.length);
  const expiry = userProperties.at(-1)?.[0] === EXPIRY ? userProperties.pop() : undefined;
  const expiresAt = Number(expiry?.[1]) || 0;
  const message = copyMessage(letter, {
    topic: { id: letter.topic.id, name },
    offset: Number(offset),
    timestampMs: calendar.logTimeOf(Number(timestamp)),
    expiresAtMs: expiresAt && Math.max(1, calendar.logTimeOf(expiresAt)),
    properties: buildMessageProperties({ ...all, userProperties }),
  });
  return { message, id };
}
