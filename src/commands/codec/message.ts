/** The bytes of a message within a command; format.ts describes them. */
import { NO_PROPERTIES, type OutgoingMessage } from "../command.js";
import type { ByteReader } from "./byte-reader.js";
import type { ByteWriter } from "./byte-writer.js";
import * as format from "./format.js";

export function encodeMessage(writer: ByteWriter, message: OutgoingMessage): void {
  const { contentType, expiresAtMs, properties } = message;
  let flags: number = message.qos;
  if (message.retain) flags |= format.MESSAGE_RETAIN;
  if (contentType !== "") flags |= format.MESSAGE_CONTENT_TYPE;
  if (expiresAtMs !== 0) flags |= format.MESSAGE_EXPIRES;
  if (properties.byteLength !== 0) flags |= format.MESSAGE_PROPERTIES;
  writer.byte(flags);
  if (contentType !== "") writer.text(contentType);
  if (expiresAtMs !== 0) writer.varint(expiresAtMs);
  if (properties.byteLength !== 0) writer.blob(properties);
  writer.blob(message.payload);
}

export function decodeMessage(reader: ByteReader): OutgoingMessage {
  const flags = reader.byte();
  if ((flags & ~format.MESSAGE_BITS) !== 0) throw reader.malformed("unknown flag");
  const qos = flags & format.MESSAGE_QOS_MASK;
  if (qos !== 0 && qos !== 1 && qos !== 2) throw reader.malformed("no such QoS");
  const contentType = (flags & format.MESSAGE_CONTENT_TYPE) !== 0 ? reader.sharedText() : "";
  const expiresAtMs = (flags & format.MESSAGE_EXPIRES) !== 0 ? reader.varint() : 0;
  const properties = (flags & format.MESSAGE_PROPERTIES) !== 0 ? reader.blob() : NO_PROPERTIES;
  const payload = reader.blob();
  const retain = (flags & format.MESSAGE_RETAIN) !== 0;
  return { payload, contentType, qos, retain, expiresAtMs, properties };
}
