/**
 * A memory-efficient representation of a retained message. It copies its bytes, because a view would keep a
 * whole log entry in memory.
 */

import { fromLatin1, ownedCopy, toLatin1 } from "../../base/codec/owned-copy.ts";
import { INLINE_BYTES_MAX, type Sized } from "../footprint.ts";
import type { StoredMessage, TopicRef } from "../message.ts";
import { copyMessage } from "../message.ts";
import type { Publisher } from "../publisher.ts";
import { NO_PROPERTIES } from "./commands.ts";
import type { RetainedRecord } from "./topic-records.ts";

export class RetainedMessage implements StoredMessage {
  /**
   * The message's topic. While the state is being loaded, the name is empty until all topics have been read.
   */
  topic: TopicRef;
  readonly position: number;
  readonly offset: number;
  readonly timestampMs: number;
  readonly contentType: string;
  readonly qos: 0 | 1 | 2;
  expiresAtMs: number;
  readonly properties: Uint8Array;
  readonly sessionNumber: number;
  readonly publisher: Publisher | null;
  /** The user who is charged for this message. See holdings.ts. */
  readonly user: string;
  readonly #payload: string | Uint8Array;

  constructor(
    topic: TopicRef,
    record: Omit<RetainedRecord, "user">,
    user: string,
    sessionNumber = record.sessionNumber,
  ) {
    const { payload, properties } = record;
    this.topic = topic;
    this.position = record.position;
    this.offset = record.offset;
    this.timestampMs = record.timestampMs;
    this.contentType = record.contentType;
    this.qos = record.qos;
    this.expiresAtMs = record.expiresAtMs;
    this.properties = properties.byteLength === 0 ? NO_PROPERTIES : ownedCopy(properties);
    this.sessionNumber = sessionNumber;
    this.publisher = record.publisher;
    this.user = user;
    this.#payload = payload.byteLength > INLINE_BYTES_MAX ? ownedCopy(payload) : toLatin1(payload);
  }

  get retain(): boolean {
    return true;
  }

  /** The payload bytes. A small payload is stored as a string, so each access makes a copy. */
  get payload(): Uint8Array {
    return typeof this.#payload === "string" ? fromLatin1(this.#payload) : this.#payload;
  }

  /** The fields that determine the message's memory cost, obtained without copying the payload. */
  get sized(): Sized {
    const { properties, contentType, expiresAtMs } = this;
    return { payload: { byteLength: this.#payload.length }, properties, contentType, expiresAtMs };
  }

  /** Returns the message as a plain object for delivery, with the payload as a field instead of a getter. */
  plain(): StoredMessage {
    return copyMessage(this);
  }
}
