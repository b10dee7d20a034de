/**
 * Encodes a message in commands, stored records and an edge's feed. The fields are written in this order, and
 * the `flags` byte says which of those in brackets are present:
 *
 *     message   flags [contentType] [expiresAtMs] [properties] payload
 *     content   contentType properties payload
 */
import type { ByteReader } from "../base/codec/byte-reader.ts";
import type { ByteWriter } from "../base/codec/byte-writer.ts";
import { createMessage, type MessageContent, type OutgoingMessage } from "./message.ts";
import { NO_PROPERTIES } from "./message-properties.ts";

/** The flag bits of an encoded message. The two lowest bits hold its QoS. */
const QOS_MASK = 0x03;
const RETAIN = 0x04;
const CONTENT_TYPE = 0x08;
const EXPIRES = 0x10;
const PROPERTIES = 0x20;
export const MESSAGE_BITS = 0x3f;

type Delivery = Pick<OutgoingMessage, "qos" | "retain">;

export function encodeOutgoingMessage(writer: ByteWriter, message: OutgoingMessage): void {
  writer.byte(flagsOfMessage(message));
  writeOptionalFields(writer, message);
  writer.blob(message.payload);
}

export function decodeOutgoingMessage(reader: ByteReader): OutgoingMessage {
  const flags = reader.byte();
  if ((flags & ~MESSAGE_BITS) !== 0) throw reader.malformed("unknown flag");
  return readMessageAfterFlags(reader, flags);
}

export function flagsOfMessage(message: OutgoingMessage): number {
  let flags = flagsOfDelivery(message);
  if (message.contentType !== "") flags |= CONTENT_TYPE;
  if (message.expiresAtMs !== 0) flags |= EXPIRES;
  if (message.properties.byteLength !== 0) flags |= PROPERTIES;
  return flags;
}

export function writeOptionalFields(writer: ByteWriter, message: OutgoingMessage): void {
  const { contentType, expiresAtMs, properties } = message;
  if (contentType !== "") writer.text(contentType);
  if (expiresAtMs !== 0) writer.varint(expiresAtMs);
  if (properties.byteLength !== 0) writer.blob(properties);
}

/** Reads the fields that follow `flags`. `beforePayload` reads those that a will message inserts there. */
export function readMessageAfterFlags(
  reader: ByteReader,
  flags: number,
  beforePayload?: () => void,
): OutgoingMessage {
  const qos = checkedQos(reader, flags & QOS_MASK);
  const contentType = (flags & CONTENT_TYPE) !== 0 ? reader.sharedText() : "";
  const expiresAtMs = (flags & EXPIRES) !== 0 ? reader.varint() : 0;
  const properties = (flags & PROPERTIES) !== 0 ? reader.blob() : NO_PROPERTIES;
  beforePayload?.();
  const payload = reader.blob();
  // All fields are required here, so that a new one cannot be left out of the encoding by accident.
  return createMessage({
    payload,
    contentType,
    qos,
    retain: (flags & RETAIN) !== 0,
    expiresAtMs,
    properties,
  } satisfies OutgoingMessage);
}

/** Returns the flags of a stored record that always has all other fields. */
export function flagsOfDelivery({ qos, retain }: Delivery): number {
  return retain ? qos | RETAIN : qos;
}

/** Reads a byte that holds `flagsOfDelivery`. */
export function readDelivery(reader: ByteReader): Delivery {
  const flags = reader.byte();
  if (flags > (QOS_MASK | RETAIN)) throw reader.malformed("unknown flag");
  return { qos: checkedQos(reader, flags & QOS_MASK), retain: (flags & RETAIN) !== 0 };
}

export function checkedQos(reader: ByteReader, value: number): OutgoingMessage["qos"] {
  if (value !== 0 && value !== 1 && value !== 2) throw reader.malformed("no such QoS");
  return value;
}

export function writeContent(
  writer: Pick<ByteWriter, "text" | "blob">,
  { contentType, properties, payload }: MessageContent,
): void {
  writer.text(contentType);
  writer.blob(properties);
  writer.blob(payload);
}

/** Reads what `writeContent` wrote. The payload and the properties are views of the reader's bytes. */
export function readContent(reader: ByteReader): MessageContent {
  const contentType = reader.sharedText();
  const blob = reader.blob();
  return { payload: reader.blob(), contentType, properties: blob.byteLength === 0 ? NO_PROPERTIES : blob };
}
