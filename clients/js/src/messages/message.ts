/**
 * The message class that subscribers receive, and the parsing of message records from streams and history.
 */
import { JangadaError } from "../base/errors.ts";
import type * as Wire from "../wire.ts";
import { jsonIn } from "./payload-value.ts";

/** A message in the JSON format that a node sends. */
export interface MessageRecord extends Wire.Envelope {}

/**
 * Who published a message, as the broker recorded it. Only `user` identifies a user: a client chooses its own
 * `clientId`. All fields are absent for an anonymous HTTP client.
 */
export interface Publisher extends Wire.Publisher {}

export interface PublisherOptions {
  /**
   * Whether each message has its `publisher`. This requires the `publisher` permission for all topics that the
   * call can return.
   */
  readonly publisher?: boolean | undefined;
}

/** A message received from a topic. Read its payload with `bytes()`, `text()` or `json()`. */
export class TopicMessage {
  /** The message's opaque event id. Pass it as `from` to resume a subscription on any node. */
  readonly id: string;
  readonly topic: string;
  /** The message's sequence number within its topic. Offsets start at 0 and have no gaps. */
  readonly offset: number;
  /** The time at which the message was committed. */
  readonly publishedAt: Date;
  /** The time at which the message expires, or `undefined` if it never does. */
  readonly expiresAt: Date | undefined;
  /** The payload's media type, if the publisher set one. */
  readonly contentType: string | undefined;
  /**
   * The user properties, as ordered name-value pairs. A name may appear more than once (MQTT 5.0, 3.3.2.3.7).
   */
  readonly userProperties: readonly (readonly [name: string, value: string])[];
  /** The topic on which the publisher expects a reply (MQTT 5.0, 3.3.2.3.5). */
  readonly responseTopic: string | undefined;
  /**
   * The data that a reply must include so that the requester can match it to the request (MQTT 5.0,
   * 3.3.2.3.6).
   */
  readonly correlationData: Uint8Array<ArrayBuffer> | undefined;
  /** The event name, if the publisher set one. */
  readonly event: string | undefined;
  /** Whether the publisher marked this message as the end of the stream. */
  readonly end: boolean;
  /** Whether the publisher set the retain flag. */
  readonly retain: boolean;
  /**
   * Whether the message was delivered as its topic's stored retained message, rather than as a new publish.
   */
  readonly isRetained: boolean;
  /**
   * The version of a retained message, which equals its `id`. Pass it as `ifVersion` to publish only if the
   * topic's retained message has not changed since. It is `null` if this message lacks the retain flag or has
   * an empty payload.
   */
  readonly version: string | null;
  /**
   * Who published the message. It is `undefined` unless the reader has the option `publisher`, and `null` if
   * none was recorded.
   */
  readonly publisher: Publisher | null | undefined;
  readonly #record: MessageRecord;

  constructor(record: MessageRecord, isRetained = false) {
    const { id, topic, offset, timestamp, contentType, responseTopic, correlationData } = record;
    this.id = id;
    this.topic = topic;
    this.offset = offset;
    this.publishedAt = new Date(timestamp);
    this.expiresAt = record.expiresAt === undefined ? undefined : new Date(record.expiresAt);
    this.contentType = contentType;
    this.userProperties = record.userProperties ?? [];
    this.responseTopic = responseTopic;
    this.correlationData = correlationData === undefined ? undefined : bytesOf(correlationData);
    this.retain = record.retain ?? false;
    this.event = record.event;
    this.end = record.end ?? propertyOf(record, "jangada-end") === "true";
    this.isRetained = isRetained;
    this.version = (this.retain || isRetained) && (record.payload || record.payloadBase64) ? id : null;
    this.publisher = record.publisher;
    this.#record = record;
  }

  /** Returns the payload as raw bytes. */
  bytes(): Uint8Array<ArrayBuffer> {
    const { payload, payloadBase64 = "" } = this.#record;
    return payload === undefined ? bytesOf(payloadBase64) : new TextEncoder().encode(payload);
  }

  /** Returns the payload as text. Invalid UTF-8 is replaced with U+FFFD. */
  text(): string {
    return this.#record.payload ?? new TextDecoder().decode(this.bytes());
  }

  /**
   * Parses the payload as JSON. Throws a `SyntaxError`, which includes the message's id and topic, if it is not
   * JSON. No schema is applied: the validated payload of a declared topic is in `value`.
   */
  json(): unknown {
    try {
      return jsonIn(this);
    } catch (cause) {
      throw new SyntaxError(`the message ${this.id} of ${this.topic} is not JSON`, { cause });
    }
  }

  /**
   * Returns what `JSON.stringify` writes: the record that a stream sends, and this object's own fields.
   * `expiresAt` is written as an ISO date, and `correlationData` as base64.
   */
  toJSON(): object {
    return { ...this.#record, ...this, correlationData: this.#record.correlationData };
  }
}

export function propertyOf({ userProperties }: Partial<MessageRecord>, wanted: string): string | undefined {
  return userProperties?.find(([name]) => name === wanted)?.[1];
}

function bytesOf(base64: string): Uint8Array<ArrayBuffer> {
  return Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
}

/** Parses the data of an SSE event as a JSON object. Throws `bad_answer` for anything else. */
export function objectIn(data: string): Readonly<Record<string, unknown>> {
  try {
    const value: unknown = JSON.parse(data);
    if (typeof value === "object" && value !== null) return { ...value };
  } catch {
    // The event's data is not valid JSON. Report that with the `bad_answer` error below.
  }
  throw new JangadaError("bad_answer", "an event is not what a Jangada node sends");
}

/** Returns `value` if it has the required fields of a message record. Throws `bad_answer` otherwise. */
export function checkedRecord(value: unknown): MessageRecord {
  if (isRecord(value)) return value;
  throw new JangadaError("bad_answer", "a message is not what a Jangada node sends");
}

function isRecord(value: unknown): value is MessageRecord {
  if (typeof value !== "object" || value === null) return false;
  const record: Partial<Record<keyof MessageRecord, unknown>> = value;
  return (
    typeof record.id === "string" &&
    typeof record.topic === "string" &&
    typeof record.offset === "number" &&
    typeof record.timestamp === "number" &&
    (typeof record.payload === "string" || typeof record.payloadBase64 === "string")
  );
}
