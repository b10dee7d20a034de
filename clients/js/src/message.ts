/** A published message as its readers get it, from the record that streams and history give. */
import { JangadaError } from "./errors.js";
import type * as Wire from "./wire.js";

/** The record as a node sends it. */
export interface MessageRecord extends Wire.Envelope {}

/** A message. Its payload is bytes; `text()` and `json()` read them. */
export class TopicMessage {
  /** The event id: opaque, and valid as `from` at every node. */
  readonly id: string;
  readonly topic: string;
  /** The message's number in its topic: 0, 1, 2 and so on, without holes. */
  readonly offset: number;
  /** The commit time. */
  readonly publishedAt: Date;
  /** When it expires; `undefined` for never, and from a node that is too old to say. */
  readonly expiresAt: Date | undefined;
  /** Media type, where the publisher gave one. */
  readonly contentType: string | undefined;
  /** Names and values in their order; a name may come several times (MQTT 5.0, 3.3.2.3.7). */
  readonly userProperties: readonly (readonly [name: string, value: string])[];
  /** Where an answer is expected (MQTT 5.0, 3.3.2.3.5). */
  readonly responseTopic: string | undefined;
  /** Data for the response to carry back (MQTT 5.0, 3.3.2.3.6). */
  readonly correlationData: Uint8Array<ArrayBuffer> | undefined;
  /** The name that the publisher gave it. */
  readonly event: string | undefined;
  /** The publisher marked it as the last. */
  readonly end: boolean;
  /** The publisher set the retain flag. */
  readonly retain: boolean;
  /** The message was sent as its topic's retained message, not as a new one. */
  readonly isRetained: boolean;
  /** For conditions: the `id` of a retained message. `null` for one that clears its topic's, or is not retained. */
  readonly version: string | null;
  readonly #text: string | undefined;
  readonly #base64: string;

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
    this.event = eventOf(record);
    this.end = record.end ?? propertyOf(record, "jangada-end") === "true";
    this.isRetained = isRetained;
    this.version = (this.retain || isRetained) && (record.payload || record.payloadBase64) ? id : null;
    this.#text = record.payload;
    this.#base64 = record.payloadBase64 ?? "";
  }

  /** The payload byte for byte. */
  bytes(): Uint8Array<ArrayBuffer> {
    return this.#text === undefined ? bytesOf(this.#base64) : new TextEncoder().encode(this.#text);
  }

  /** The payload as text; invalid UTF-8 becomes U+FFFD. */
  text(): string {
    return this.#text ?? new TextDecoder().decode(this.bytes());
  }

  /**
   * The payload parsed as JSON. Throws a `SyntaxError` that names the message: nodes do not validate
   * payloads.
   */
  json(): unknown {
    try {
      return JSON.parse(this.text());
    } catch (cause) {
      throw new SyntaxError(`the message ${this.id} of ${this.topic} is not JSON`, { cause });
    }
  }
}

/** Names that a node does not pass on. */
const NO_NAME = /^(?:gap|deleted|binary|position|end|error|open|\s.*|.*\s|)$|[\p{Cc}\u2028\u2029]/u;

/** An older node gives the name only as the user property that stores it. */
export function eventOf(record: Partial<MessageRecord>): string | undefined {
  const stored = propertyOf(record, "jangada-event");
  return record.event ?? (stored === undefined || NO_NAME.test(stored) ? undefined : stored);
}

export function propertyOf({ userProperties }: Partial<MessageRecord>, wanted: string): string | undefined {
  return userProperties?.find(([name]) => name === wanted)?.[1];
}

function bytesOf(base64: string): Uint8Array<ArrayBuffer> {
  return Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
}

/** Parses an event's data. Throws `bad_answer`. */
export function objectIn(data: string): Readonly<Record<string, unknown>> {
  try {
    const value: unknown = JSON.parse(data);
    if (typeof value === "object" && value !== null) return { ...value };
  } catch {
    // Reported below, like any data that is not an object.
  }
  throw new JangadaError("bad_answer", "an event is not what a Jangada node sends");
}

/** Checks the required fields of a record. Throws `bad_answer`. */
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
