/**
 * Encodes a published message for the Raft log. The fields are written in this order, and the `flags` byte
 * says which of those in brackets are present:
 *
 *     flags [contentType] [expiresAtMs] [properties] payload
 */
import type { ByteReader } from "../../base/codec/byte-reader.js";
import type { ByteWriter } from "../../base/codec/byte-writer.js";
import { NO_PROPERTIES, type OutgoingMessage } from "./commands.js";

/** The flag bits of an encoded message. The two lowest bits hold its QoS. */
export const MESSAGE_QOS_MASK = 0x03;
export const MESSAGE_RETAIN = 0x04;
export const MESSAGE_CONTENT_TYPE = 0x08;
export const MESSAGE_EXPIRES = 0x10;
export const MESSAGE_PROPERTIES = 0x20;
export const MESSAGE_BITS = 0x3f;

export function encodeOutgoingMessage(writer: ByteWriter, message: OutgoingMessage): void {
  const { contentType, expiresAtMs, properties } = message;
  let flags: number = message.qos;
  if (message.retain) flags |= MESSAGE_RETAIN;
  if (contentType !== "") flags |= MESSAGE_CONTENT_TYPE;
  if (expiresAtMs !== 0) flags |= MESSAGE_EXPIRES;
  if (properties.byteLength !== 0) flags |= MESSAGE_PROPERTIES;
  writer.byte(flags);
  if (contentType !== "") writer.text(contentType);
  if (expiresAtMs !== 0) writer.varint(expiresAtMs);
  if (properties.byteLength !== 0) writer.blob(properties);
  writer.blob(message.payload);
}

export function decodeOutgoingMessage(reader: ByteReader): OutgoingMessage {
  const flags = reader.byte();
  if ((flags & ~MESSAGE_BITS) !== 0) throw reader.malformed("unknown flag");
  const qos = flags & MESSAGE_QOS_MASK;
  if (qos !== 0 && qos !== 1 && qos !== 2) throw reader.malformed("no such QoS");
  const contentType = (flags & MESSAGE_CONTENT_TYPE) !== 0 ? reader.sharedText() : "";
  const expiresAtMs = (flags & MESSAGE_EXPIRES) !== 0 ? reader.varint() : 0;
  const properties = (flags & MESSAGE_PROPERTIES) !== 0 ? reader.blob() : NO_PROPERTIES;
  const payload = reader.blob();
  const retain = (flags & MESSAGE_RETAIN) !== 0;
  return { payload, contentType, qos, retain, expiresAtMs, properties };
}
